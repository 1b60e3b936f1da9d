# Precompiled headers of the libraries that most sources use. They have no header of this tree, so no edit rebuilds them.
# The preset release has none, and so finds a missing #include.
set(PH_HEADERS_product algorithm array atomic charconv chrono deque expected functional map memory optional ranges set span
    string unordered_map variant vector fmt/format.h boost/json.hpp)
set(PH_HEADERS_test ${PH_HEADERS_product} gmock/gmock.h gtest/gtest.h)
set(PH_FLAGS_test -DGTEST_HAS_PTHREAD=1)  # GoogleTest gives it to its users, and the headers must have the same

function(ph_make_precompiled name kind own_flags)
  list(TRANSFORM PH_HEADERS_${kind} REPLACE ".+" "<\\0>" OUTPUT_VARIABLE headers)
  set(stem ${CMAKE_BINARY_DIR}/precompiled/${name})
  if(CMAKE_CXX_COMPILER_ID STREQUAL GNU)
    file(CONFIGURE OUTPUT ${stem}.cc CONTENT "")
    add_library(${name} OBJECT EXCLUDE_FROM_ALL ${stem}.cc)
    target_link_libraries(${name} PRIVATE fmt::fmt)
    target_compile_options(${name} PRIVATE -pthread -fpch-preprocess ${own_flags})
    target_precompile_headers(${name} PRIVATE ${headers})
    return()
  endif()
  # With CMake's own rule, clang stores the path of the checkout in the result, and ccache then misses in each other
  # checkout. The path through /proc is the same in all.
  list(JOIN headers "\n#include " text)
  file(CONFIGURE OUTPUT ${stem}.h CONTENT "#include ${text}\n")
  get_directory_property(options COMPILE_OPTIONS)
  separate_arguments(flags UNIX_COMMAND "${CMAKE_CXX_FLAGS}")
  add_custom_command(OUTPUT ${stem}.pch DEPENDS ${stem}.h ${CMAKE_CXX_COMPILER} DEPFILE ${stem}.d
    WORKING_DIRECTORY ${CMAKE_BINARY_DIR} VERBATIM
    COMMAND ${CMAKE_CXX_COMPILER} ${flags} ${options} ${own_flags} -std=c++${CMAKE_CXX_STANDARD} -pthread -DFMT_SHARED
            -fpch-instantiate-templates -Xclang -fno-pch-timestamp -MD -MF ${stem}.d -o ${stem}.pch
            -x c++-header /proc/self/cwd/precompiled/${name}.h)
  add_custom_target(${name} DEPENDS ${stem}.pch)
endfunction()

# Gives TARGET the headers of KIND, which is `product` or `test`. A further argument is its level of optimization, which the
# headers must share.
function(ph_precompile target kind)
  target_compile_options(${target} PRIVATE ${ARGN} ${PH_FLAGS_${kind}})
  if(CMAKE_DISABLE_PRECOMPILE_HEADERS)
    return()
  endif()
  set(name precompiled_${kind}${ARGN})
  if(NOT TARGET ${name})
    ph_make_precompiled(${name} ${kind} "${ARGN};${PH_FLAGS_${kind}}")
  endif()
  if(CMAKE_CXX_COMPILER_ID STREQUAL GNU)
    target_compile_options(${target} PRIVATE -pthread -fpch-preprocess)  # ccache needs the latter
    target_precompile_headers(${target} REUSE_FROM ${name})
  else()
    target_compile_options(${target} PRIVATE -pthread "SHELL:-include-pch precompiled/${name}.pch")
    add_dependencies(${target} ${name})
  endif()
endfunction()

# posthouse: one binary made of rooms. A room is a folder of appliance/. It becomes one static library, and its
# *_test.cc files become the test program `<floor>_<room>_test`. A room links only to rooms of lower floors, so a source
# file with a wrong include does not link either; `tools/dev lint` checks the includes themselves.
cmake_minimum_required(VERSION 3.25)
project(posthouse VERSION 0.3.0 LANGUAGES CXX)

set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)

option(PH_FUZZ "build the fuzz targets (clang)" OFF)
option(PH_TESTS "build the tests" ON)
option(PH_BENCH "build the benchmarks and load tools" ON)
option(PH_UNITY "compile the sources of a room together: a full build takes a third of the time, one changed file more" ON)
option(PH_DASHBOARD "build the dashboard with npm, and embed it; on in the presets dev and release" OFF)
set(PH_DASHBOARD_FILES "" CACHE FILEPATH "output of tools/dashboard.cmake to embed instead, for builds without npm")
set(PH_VERSION "" CACHE STRING "version that the program reports; empty: that of the project")
if(NOT PH_VERSION)
  set(PH_VERSION ${PROJECT_VERSION})
endif()
set(PH_SANITIZE "" CACHE STRING "comma-separated sanitizers")
# With sanitizers, clang compiles twice as fast without optimization, so only code that runs for long is optimized.
set(PH_HOT_OPTIMIZATION "" CACHE STRING "optimization level of the simulators and of the rooms in which tests spend their time")
set(PH_HOT_ROOMS "^(base|codec|core|port|store|service_(agent|bridge|broker|cluster|events|http_output|link|lsd|mirror|replica))")
set(PH_COLD_ROOMS "^core_(http_output|migrate|security|settings|tally)$")  # exceptions from PH_HOT_ROOMS

find_program(CCACHE ccache)
if(CCACHE)
  # ccache needs this with precompiled headers. No source uses __DATE__ or __TIME__.
  set(CMAKE_CXX_COMPILER_LAUNCHER env CCACHE_SLOPPINESS=pch_defines,time_macros ${CCACHE})
endif()
find_program(MOLD mold)
if(MOLD AND NOT PH_FUZZ)
  add_link_options(-fuse-ld=mold)
endif()

add_compile_options(-Wall -Wextra -Wpedantic -Werror -Wshadow -Wnon-virtual-dtor -Woverloaded-virtual -Wcast-align
                    -Wimplicit-fallthrough -fno-omit-frame-pointer
                    # designated initializers leave the other members at their defaults
                    -Wno-missing-field-initializers)
# libstdc++ 12 marks its own std::stable_sort as deprecated, and clang warns in code that uses it.
if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  add_compile_options(-Wno-deprecated-declarations)
endif()
if(CMAKE_CXX_COMPILER_ID STREQUAL GNU)
  # False positives of GCC 12's middle end in std::string and std::variant at -O2 (PR 105651, 105329, 80635).
  if(PH_UNITY)
    list(APPEND gcc_false -Wno-subobject-linkage)  # the anonymous namespace of a source that a unit includes
  endif()
  list(APPEND gcc_false -Wno-restrict -Wno-maybe-uninitialized -Wno-stringop-overflow -Wno-array-bounds -Wno-stringop-overread
                -Wno-dangling-reference)
  add_compile_options(${gcc_false})
  # The garbage collection of the compiler starts at twice this size (KiB) instead of 256 MB, so that two processes fit
  # into 4 GB.
  add_compile_options("SHELL:--param ggc-min-heapsize=500000")
  add_link_options(${gcc_false})  # with link-time optimization the warnings appear there
endif()
if(CMAKE_INTERPROCEDURAL_OPTIMIZATION AND CMAKE_CXX_COMPILER_ID STREQUAL GNU AND CMAKE_SYSTEM_PROCESSOR STREQUAL x86_64)
  # GCC clears structs of a few hundred bytes with `rep stos`, whose start costs 4 % of a QoS 1 message; memset() is faster.
  add_compile_options(-mstringop-strategy=libcall -fno-plt)
  add_link_options(-mstringop-strategy=libcall -fno-plt)
endif()
if(PH_SANITIZE)
  add_compile_options(-fsanitize=${PH_SANITIZE} -fno-sanitize-recover=all)
  add_link_options(-fsanitize=${PH_SANITIZE})
endif()

find_package(Threads REQUIRED)
find_package(fmt REQUIRED)
find_package(spdlog REQUIRED)
find_package(Boost 1.81 REQUIRED)  # headers; JSON is compiled from boost/json/src.hpp in core/security/json.cc
find_package(leveldb REQUIRED)
find_package(PkgConfig REQUIRED)
pkg_check_modules(SYSTEMD REQUIRED IMPORTED_TARGET libsystemd)
pkg_check_modules(ZSTD REQUIRED IMPORTED_TARGET libzstd)
pkg_check_modules(LIBCRYPTO REQUIRED IMPORTED_TARGET libcrypto>=3)
pkg_check_modules(RE2 REQUIRED IMPORTED_TARGET re2)
pkg_check_modules(RDKAFKA REQUIRED IMPORTED_TARGET rdkafka>=2)
pkg_check_modules(YAML REQUIRED IMPORTED_TARGET yaml-0.1)
pkg_check_modules(ZLIB REQUIRED IMPORTED_TARGET zlib)
find_package(tomlplusplus REQUIRED)
find_package(CLI11 REQUIRED)
find_path(PROTOZERO_HEADERS protozero/pbf_reader.hpp REQUIRED)
find_library(MBEDTLS_LIBRARY mbedtls REQUIRED)
find_library(MBEDX509_LIBRARY mbedx509 REQUIRED)
find_library(MBEDCRYPTO_LIBRARY mbedcrypto REQUIRED)

# Sets OUT to the files to compile for SOURCES: units that include up to 30 sources each, or the sources themselves without
# PH_UNITY. Most of a unit's time goes to headers and templates, which the sources of a room share: two units of 15 sources
# need a quarter more time than one of 30. The units name the sources relative to appliance/, so that checkouts in
# different folders share a compiler cache. Names in anonymous namespaces must be unique within a room.
set(PH_ALONE "/io/(tcp_info|dns_records)\\.cc$")  # their system headers exclude those of other files
function(ph_units out name)
  if(NOT PH_UNITY)
    set(${out} ${ARGN} PARENT_SCOPE)
    return()
  endif()
  set(files ${ARGN})
  list(FILTER files INCLUDE REGEX "${PH_ALONE}")
  list(FILTER ARGN EXCLUDE REGEX "${PH_ALONE}")
  list(LENGTH ARGN sources)
  math(EXPR units "(${sources} + 29) / 30")
  set(index 0)
  foreach(source IN LISTS ARGN)
    math(EXPR unit "${index} * ${units} / ${sources}")  # units of equal size
    math(EXPR index "${index} + 1")
    cmake_path(RELATIVE_PATH source BASE_DIRECTORY ${CMAKE_SOURCE_DIR}/appliance OUTPUT_VARIABLE relative)
    string(APPEND text_${unit} "#include \"${relative}\"\n")
  endforeach()
  math(EXPR last "${units} - 1")
  foreach(unit RANGE ${last})
    set(file ${CMAKE_BINARY_DIR}/units/${name}_${unit}.cc)
    file(CONFIGURE OUTPUT ${file} CONTENT "${text_${unit}}" @ONLY)
    list(APPEND files ${file})
  endforeach()
  set(${out} ${files} PARENT_SCOPE)
endfunction()

include(tools/precompiled.cmake)

# Libraries that each room needs.
set(PH_USES_base fmt::fmt spdlog::spdlog PkgConfig::ZLIB)
set(PH_USES_codec_link PkgConfig::ZSTD PkgConfig::ZLIB)
set(PH_USES_codec_http Boost::headers)
set(PH_USES_core_link PkgConfig::RE2)
set(PH_USES_core_filter PkgConfig::RE2 ph_core_envelope)
set(PH_USES_core_agent PkgConfig::RE2 ph_core_filter ph_core_security)  # which has Boost.JSON compiled
set(PH_USES_core_envelope ph_core_security)  # which has Boost.JSON compiled
set(PH_USES_core_settings tomlplusplus::tomlplusplus PkgConfig::RE2 ph_core_security ph_core_agent ph_core_fleet)  # they check parts of the file
set(PH_USES_core_security Boost::headers)
set(PH_USES_core_migrate Boost::headers ph_core_security)  # which has Boost.JSON compiled
set(PH_USES_core_http_output Boost::headers ph_core_envelope)
set(PH_USES_core_intake Boost::headers ph_core_security)  # which has Boost.JSON compiled
set(PH_USES_io Boost::headers leveldb::leveldb resolv PkgConfig::ZSTD PkgConfig::ZLIB ph_io_tls)
set(PH_USES_io_tls ${MBEDTLS_LIBRARY} ${MBEDX509_LIBRARY} ${MBEDCRYPTO_LIBRARY} crypt PkgConfig::LIBCRYPTO ph_io)
set(PH_USES_io_kafka PkgConfig::RDKAFKA)
set(PH_USES_store_access ph_store_table)
set(PH_USES_service_tables Boost::headers ph_service_http)
set(PH_USES_store_tally ph_store_commit)
set(PH_USES_store_spool ph_store_tally)
set(PH_USES_service_admin Boost::headers ph_service_http ph_service_config)
set(PH_USES_service_broker Boost::headers ph_service_http)
set(PH_USES_service_cluster ph_service_broker)
set(PH_USES_service_replica ph_service_cluster)
set(PH_USES_core_cluster ph_core_mqtt_topics)
set(PH_USES_service_consumers ph_service_admin)
set(PH_USES_service_tally ph_service_admin)
set(PH_USES_service_upgrade ph_service_admin)
set(PH_USES_service_fleet ph_service_admin)
set(PH_USES_service_dashboard ph_service_admin)
set(PH_USES_service_members Boost::headers ph_service_http)
set(PH_USES_service_bridge ph_service_events)
set(PH_USES_service_http_output ph_service_events ph_service_http)
set(PH_USES_service_http_input ph_service_events ph_service_http)
set(PH_USES_service_syslog ph_service_events)
set(PH_USES_service_kafka ph_service_events)
set(PH_USES_service_link ph_service_events)
set(PH_USES_service_lsd ph_service_events)
set(PH_USES_node Boost::headers)
# commit: the room that other store rooms may use
set(PH_USES_store_chunk ph_store_commit PkgConfig::ZSTD PkgConfig::ZLIB)
set(PH_USES_host PkgConfig::SYSTEMD)
set(PH_USES_host_helper Boost::headers)
set(PH_USES_host_inventory ph_host_helper)
set(PH_USES_host_update Boost::headers ph_host_inventory)
set(PH_USES_host_revisions ph_host_inventory)
set(PH_USES_host_fleet ph_host_revisions ph_host_update)
set(PH_USES_host_system Boost::headers PkgConfig::YAML ph_host_inventory)
set(PH_USES_host_journal Boost::headers)
set(PH_USES_host_archive Boost::headers ph_host_inventory)
set(PH_USES_cli CLI11::CLI11)

# Floors, low to high. A room sees every room of the floors below.
set(PH_FLOORS base codec core port store service node io host daemon cli)
set(PH_BELOW "")
foreach(floor IN LISTS PH_FLOORS)
  file(GLOB_RECURSE sources CONFIGURE_DEPENDS appliance/${floor}/*.cc)
  set(rooms "")
  foreach(source IN LISTS sources)
    cmake_path(GET source PARENT_PATH folder)
    cmake_path(RELATIVE_PATH folder BASE_DIRECTORY ${CMAKE_SOURCE_DIR}/appliance OUTPUT_VARIABLE room)
    string(REPLACE "/" "_" room ${room})
    list(APPEND rooms ${room})
    set(folder_of_${room} ${folder})
  endforeach()
  list(REMOVE_DUPLICATES rooms)
  set(here "")
  foreach(room IN LISTS rooms)
    file(GLOB room_sources CONFIGURE_DEPENDS ${folder_of_${room}}/*.cc)
    set(room_tests ${room_sources})
    list(FILTER room_sources EXCLUDE REGEX "_test\\.cc$")
    list(FILTER room_tests INCLUDE REGEX "_test\\.cc$")
    if(room_sources)
      ph_units(units ${room} ${room_sources})
      add_library(ph_${room} STATIC ${units})
      target_include_directories(ph_${room} PUBLIC appliance)
      target_link_libraries(ph_${room} PUBLIC ${PH_BELOW} ${PH_USES_${room}} Threads::Threads)
      if(room MATCHES "${PH_HOT_ROOMS}" AND NOT room MATCHES "${PH_COLD_ROOMS}")
        ph_precompile(ph_${room} product ${PH_HOT_OPTIMIZATION})
      else()
        ph_precompile(ph_${room} product)
      endif()
      list(APPEND here ph_${room})
    endif()
    if(PH_TESTS AND room_tests)
      list(APPEND PH_ROOMS_WITH_TESTS ${room})
      set(tests_of_${room} ${room_tests})
      set(links_of_${room} ${PH_BELOW} ${PH_USES_${room}})
    endif()
  endforeach()
  list(APPEND PH_BELOW ${here})
endforeach()
# The rooms that tests link. Only the program needs the two floors at the top.
set(PH_ALL_ROOMS ${PH_BELOW})
list(REMOVE_ITEM PH_ALL_ROOMS ph_daemon ph_cli)
target_compile_definitions(ph_daemon PUBLIC PH_VERSION="${PH_VERSION}")
target_include_directories(ph_cli PRIVATE ${CMAKE_BINARY_DIR}/generated)

file(GLOB main_sources CONFIGURE_DEPENDS appliance/*.cc)
list(FILTER main_sources EXCLUDE REGEX "_test\\.cc$")
if(main_sources)
  # The examples that `posthouse config init` prints.
  set(examples "")
  foreach(role edge relay datacenter)
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS config/${role}.toml)
    file(READ config/${role}.toml example)
    string(APPEND examples "    {\"${role}\", R\"toml(${example})toml\"},\n")
  endforeach()
  file(CONFIGURE OUTPUT ${CMAKE_BINARY_DIR}/generated/config_examples.h CONTENT
"#pragma once
#include <utility>
namespace ph::cli {
inline constexpr std::pair<const char*, const char*> kConfigExamples[] = {
${examples}};
}
" @ONLY)
  # The dashboard is a source file of its own, so a change of it compiles nothing else.
  set(dashboard ${PH_DASHBOARD_FILES})
  if(NOT dashboard)
    set(dashboard ${CMAKE_BINARY_DIR}/dashboard/files.cc)
    set(dashboard_sources "")
    if(PH_DASHBOARD)
      file(GLOB_RECURSE dashboard_sources CONFIGURE_DEPENDS appliance/dashboard/src/*)
      foreach(name index.html package.json package-lock.json tsconfig.json vite.config.ts)
        list(APPEND dashboard_sources appliance/dashboard/${name})
      endforeach()
    endif()
    add_custom_command(OUTPUT ${dashboard} DEPENDS tools/dashboard.cmake ${dashboard_sources} VERBATIM
      COMMAND ${CMAKE_COMMAND} -DFOLDER=dashboard -DDASHBOARD=${PH_DASHBOARD} -P ${CMAKE_SOURCE_DIR}/tools/dashboard.cmake)
  endif()
  ph_units(units main ${main_sources})
  add_executable(posthouse ${units} ${dashboard})
  target_link_libraries(posthouse PRIVATE ph_cli)
  include(GNUInstallDirs)
  install(TARGETS posthouse RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR})
endif()

if(PH_TESTS)
  enable_testing()
  # `tools/dev test` offers this number of slots per core. Tests that start processes and mostly wait for them take one slot
  # each, so several of them run side by side.
  set(PH_TEST_SLOTS 6)
  # Adds a test that needs the CPU: it takes the slots of a whole core. ctest starts these tests first, so that waiting
  # tests fill the processor at the end of the run. tools/suite reads REQUIRED_FILES and the report, and builds PH_TARGET.
  function(ph_computing_test name label timeout sources program)
    # With the base directory of ccache, __FILE__ is relative to the folder in which the compiler ran.
    add_test(NAME ${name} COMMAND ${program} ${ARGN} WORKING_DIRECTORY ${CMAKE_BINARY_DIR})
    set_tests_properties(${name} PROPERTIES LABELS ${label} TIMEOUT ${timeout} PROCESSORS ${PH_TEST_SLOTS} COST 1000
      REQUIRED_FILES "${sources}" ENVIRONMENT "GTEST_OUTPUT=xml:${CMAKE_BINARY_DIR}/reports/${name}.xml;PH_TARGET=${program}")
  endfunction()
  find_package(GTest REQUIRED)
  include(GoogleTest)
  foreach(room IN LISTS PH_ROOMS_WITH_TESTS)
    ph_units(units ${room}_test ${tests_of_${room}})
    add_executable(${room}_test ${units})
    target_include_directories(${room}_test PRIVATE appliance tests)
    ph_precompile(${room}_test test)
    set(own "")
    if(TARGET ph_${room})
      set(own ph_${room})
    endif()
    target_link_libraries(${room}_test PRIVATE ${own} ${links_of_${room}} GTest::gtest GTest::gmock GTest::gtest_main)
    ph_computing_test(unit.${room} unit 300 "${tests_of_${room}}" ${room}_test --gtest_brief=1)
  endforeach()
endif()
if(EXISTS ${CMAKE_SOURCE_DIR}/tests/CMakeLists.txt)
  add_subdirectory(tests)
endif()
if(EXISTS ${CMAKE_SOURCE_DIR}/tools/CMakeLists.txt)
  add_subdirectory(tools)
endif()
if(EXISTS ${CMAKE_SOURCE_DIR}/firmware/CMakeLists.txt)
  add_subdirectory(firmware)
endif()

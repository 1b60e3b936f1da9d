# The presets with clang include this file. It gives clang the C++ library of the GCC that builds the other presets, because that
# of Debian 12 is too old.
set(gcc c++)
if(DEFINED ENV{CXX})
  set(gcc $ENV{CXX})
endif()
function(ph_gcc_folder_of file out)
  execute_process(COMMAND ${gcc} -print-file-name=${file} OUTPUT_VARIABLE path OUTPUT_STRIP_TRAILING_WHITESPACE
                  COMMAND_ERROR_IS_FATAL ANY)
  file(REAL_PATH ${path} path)
  cmake_path(GET path PARENT_PATH ${out})
  return(PROPAGATE ${out})
endfunction()
ph_gcc_folder_of(libgcc.a installation)
ph_gcc_folder_of(libstdc++.so libraries)
add_compile_options(--gcc-install-dir=${installation})
add_link_options(--gcc-install-dir=${installation} LINKER:-rpath,${libraries})

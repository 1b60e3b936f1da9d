# Copies the manual and the design notes from TREE to FOLDER. The package has no source code, so a link to a file that is not
# copied becomes plain text with the file's path in the source tree.
#   cmake -DTREE=... -DFOLDER=... -P install_manual.cmake
cmake_minimum_required(VERSION 4.4)

file(GLOB_RECURSE manual RELATIVE ${TREE} ${TREE}/docs/* ${TREE}/config/*)
file(GLOB notes RELATIVE ${TREE} ${TREE}/*.md ${TREE}/appliance/*/docs/*.md ${TREE}/appliance/*/*/docs/*.md
     ${TREE}/appliance/*/README.md ${TREE}/firmware/README.md ${TREE}/images/README.md ${TREE}/tests/*/README.md)
list(APPEND manual ${notes})

function(copy_page page folder)
  file(READ ${TREE}/${page} text)
  set(rest "${text}")
  while(rest MATCHES "(\\[([^][]*)\\]\\(([^):# ]+)(#[^)]*)?\\))(.*)")
    set(rest "${CMAKE_MATCH_5}")
    cmake_path(APPEND folder "${CMAKE_MATCH_3}" OUTPUT_VARIABLE target)
    cmake_path(NORMAL_PATH target)
    if(EXISTS "${TREE}/${target}" AND NOT target IN_LIST manual)
      string(REPLACE "${CMAKE_MATCH_1}" "${CMAKE_MATCH_2} (source: `${target}`)" text "${text}")
    endif()
  endwhile()
  file(WRITE ${FOLDER}/${page} "${text}")
endfunction()

foreach(name IN LISTS manual)
  cmake_path(GET name PARENT_PATH folder)
  if(name MATCHES "\\.md$")
    copy_page(${name} "${folder}")
  else()
    file(COPY ${TREE}/${name} DESTINATION ${FOLDER}/${folder})
  endif()
endforeach()

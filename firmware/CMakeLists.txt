# Files for the system around the program, in the directories of systemd. Units that only the appliance image uses are a
# component of their own, which the Debian package omits; they have the condition below.
# tools/container/debian_package.py configures this folder alone, because it has a compiled program already.
cmake_minimum_required(VERSION 4.4)
project(posthouse_firmware LANGUAGES NONE)
cmake_path(GET CMAKE_CURRENT_SOURCE_DIR PARENT_PATH tree)

set(PH_FOR_IMAGE "\nConditionPathExists=/usr/lib/posthouse/appliance\n")
file(GLOB units CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/systemd/*)
foreach(unit IN LISTS units)
  file(READ ${unit} text)
  if(text MATCHES "${PH_FOR_IMAGE}")
    install(FILES ${unit} DESTINATION lib/systemd/system COMPONENT appliance)
  else()
    install(FILES ${unit} DESTINATION lib/systemd/system)
  endif()
endforeach()
install(FILES sysusers.d/posthouse.conf DESTINATION lib/sysusers.d)
install(FILES tmpfiles.d/posthouse.conf DESTINATION lib/tmpfiles.d)
install(FILES sysctl.d/60-posthouse.conf DESTINATION lib/sysctl.d)
install(FILES dbus/org.posthouse.Gateway1.conf DESTINATION share/dbus-1/system.d)

install(FILES ../config/default.toml DESTINATION share/posthouse RENAME posthouse.toml)
install(FILES ../config/posthouse.toml ../config/edge.toml ../config/relay.toml ../config/datacenter.toml
        ../config/haproxy.cfg ../config/monitoring/alerts.yml ../config/monitoring/grafana.json
        DESTINATION share/doc/posthouse/examples)
install(CODE "
  file(REMOVE_RECURSE \"${CMAKE_CURRENT_BINARY_DIR}/pages\")
  execute_process(COMMAND \"${CMAKE_COMMAND}\" \"-DTREE=${tree}\" \"-DFOLDER=${CMAKE_CURRENT_BINARY_DIR}/pages\"
                          -P \"${CMAKE_CURRENT_SOURCE_DIR}/install_manual.cmake\" COMMAND_ERROR_IS_FATAL ANY)
")
install(DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/pages/ DESTINATION share/doc/posthouse)

# The program writes its manual page and completion. A build for another architecture is for an image, which has neither.
if(TARGET posthouse AND NOT CMAKE_CROSSCOMPILING)
  install(CODE "
    set(folder \"${CMAKE_CURRENT_BINARY_DIR}/manual\")
    file(MAKE_DIRECTORY \"\${folder}\")
    execute_process(COMMAND \"$<TARGET_FILE:posthouse>\" manual COMMAND gzip -9n
                    OUTPUT_FILE \"\${folder}/posthouse.1.gz\" COMMAND_ERROR_IS_FATAL ANY)
    execute_process(COMMAND \"$<TARGET_FILE:posthouse>\" completion bash
                    OUTPUT_FILE \"\${folder}/posthouse\" COMMAND_ERROR_IS_FATAL ANY)
    file(INSTALL \"\${folder}/posthouse.1.gz\" DESTINATION \"\${CMAKE_INSTALL_PREFIX}/share/man/man1\")
    file(INSTALL \"\${folder}/posthouse\" DESTINATION \"\${CMAKE_INSTALL_PREFIX}/share/bash-completion/completions\")
  ")
endif()

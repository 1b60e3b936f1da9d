# The Debian package. CPack makes it from the installation rules, so that there is no second list of files; dpkg-shlibdeps
# finds the libraries that it depends on. The version names the Debian release that the package was built for, because
# libraries differ: +deb12 is older than +deb13, and a release upgrade replaces the package.
cmake_host_system_information(RESULT distribution QUERY DISTRIB_ID)
cmake_host_system_information(RESULT release QUERY DISTRIB_VERSION_ID)

set(CPACK_GENERATOR DEB)
set(CPACK_PACKAGE_NAME posthouse)
set(CPACK_PACKAGE_VERSION ${PROJECT_VERSION})
if(distribution STREQUAL debian)
  string(APPEND CPACK_PACKAGE_VERSION "+deb${release}")
endif()
set(CPACK_PACKAGE_CONTACT "posthouse <root@localhost>")
set(CPACK_PACKAGE_DESCRIPTION_SUMMARY "MQTT broker, event spooling agent and relay between datacenters")
set(CPACK_DEBIAN_PACKAGE_DESCRIPTION
    "posthouse reads lines from files, accepts MQTT messages, and delivers each
of them once to other datacenters, whatever breaks in between. Its first
configuration starts an MQTT broker on the loopback address.")
set(CPACK_INSTALL_CMAKE_PROJECTS "${CMAKE_BINARY_DIR};posthouse;Unspecified;/")
set(CPACK_PACKAGING_INSTALL_PREFIX /usr)
set(CPACK_STRIP_FILES ON)

set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_SECTION net)
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
set(CPACK_DEBIAN_PACKAGE_DEPENDS "systemd | systemd-standalone-sysusers, systemd | systemd-standalone-tmpfiles")
# The program loads this library at its first use, so dpkg-shlibdeps does not see it.
string(APPEND CPACK_DEBIAN_PACKAGE_DEPENDS ", librdkafka1 (>= 2.0)")
set(CPACK_DEBIAN_PACKAGE_RECOMMENDS etcd-server)  # only the cores of a cluster need it
set(CPACK_DEBIAN_PACKAGE_CONTROL_STRICT_PERMISSION ON)
foreach(script postinst prerm postrm)
  configure_file(${CMAKE_CURRENT_LIST_DIR}/${script} ${CMAKE_CURRENT_BINARY_DIR}/debian/${script} @ONLY)
  list(APPEND CPACK_DEBIAN_PACKAGE_CONTROL_EXTRA ${CMAKE_CURRENT_BINARY_DIR}/debian/${script})
endforeach()
include(CPack)

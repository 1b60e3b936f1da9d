// Comparison of absolute paths as the configuration writes them. Pure: symbolic links are not resolved.
#pragma once

#include <string>
#include <string_view>

namespace ph::settings {

/// Returns `path` without "//", "/./", "/../" and a slash at the end.
std::string plain_path(std::string_view path);

/// Returns whether the first directory is the second one or lies in it. Both paths are absolute.
bool path_within(std::string_view inner, std::string_view outer);

/// Returns whether one of the directories contains the other. False unless both paths are absolute.
bool paths_overlap(std::string_view one, std::string_view other);

/// Returns the directory of the operating system that `directory` contains or lies in, like "/var/log"; empty if there
/// is none. Files below it belong to other programs.
std::string_view system_directory(std::string_view directory);

/// Returns the path of the Unix socket at which operators of this machine reach the MQTT broker: mqtt.sock beside
/// api.sock. Empty if there is no API socket, or if the path is too long for a socket.
std::string mqtt_socket(std::string_view api_socket);
/// Returns the socket to which the API passes the WebSockets of the dashboard; empty if the path would be too long.
std::string websocket_socket(std::string_view api_socket);

}  // namespace ph::settings

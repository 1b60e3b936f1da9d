#include "core/settings/paths.h"

#include <algorithm>
#include <vector>

namespace ph::settings {

std::string plain_path(std::string_view path) {
  std::vector<std::string_view> names;
  for (size_t at = 0; at < path.size();) {
    const size_t end = std::min(path.find('/', at), path.size());
    const std::string_view name = path.substr(at, end - at);
    at = end + 1;
    if (name.empty() || name == ".") continue;
    if (name != "..")
      names.push_back(name);
    else if (!names.empty())
      names.pop_back();
  }
  std::string out;
  for (const std::string_view name : names) out.append("/").append(name);
  return out.empty() ? "/" : out;
}

bool path_within(std::string_view inner, std::string_view outer) {
  const std::string top = plain_path(outer);
  return top == "/" || (plain_path(inner) + "/").starts_with(top + "/");
}

bool paths_overlap(std::string_view one, std::string_view other) {
  if (!one.starts_with('/') || !other.starts_with('/')) return false;
  return path_within(one, other) || path_within(other, one);
}

std::string_view system_directory(std::string_view directory) {
  // Of a directory that contains several of them, the first is reported.
  static constexpr std::string_view kDirectories[] = {
      "/var/log", "/etc",  "/home", "/usr", "/root",      "/run",      "/bin",     "/boot",
      "/lib",     "/proc", "/sbin", "/sys", "/var/cache", "/var/mail", "/var/run", "/var/spool/cron"};
  for (const std::string_view system : kDirectories)
    if (paths_overlap(directory, system)) return system;
  return {};
}

std::string mqtt_socket(std::string_view api_socket) {
  constexpr size_t kLengthMax = 107;  // sockaddr_un
  constexpr std::string_view kApiName = "api.sock";
  if (!api_socket.starts_with('/')) return {};
  std::string out(api_socket);
  if (out.ends_with("/" + std::string(kApiName)))
    out.replace(out.size() - kApiName.size(), kApiName.size(), "mqtt.sock");
  else
    out += ".mqtt";  // nodes whose sockets share a directory have different names
  return out.size() <= kLengthMax ? out : std::string();
}

std::string websocket_socket(std::string_view api_socket) {
  std::string out = mqtt_socket(api_socket);
  return out.empty() ? out : out.replace(out.rfind("mqtt"), 4, "ws");
}

}  // namespace ph::settings

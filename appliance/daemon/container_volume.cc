#include "daemon/container_volume.h"

#include <fmt/core.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <utility>

#include "host/helper/durable_file.h"
#include "io/config_file.h"
#include "io/own_certificate.h"
#include "port/files.h"

namespace ph {
namespace {

namespace fs = std::filesystem;

constexpr ErrorCode kConfigMissing{"config.missing"};
constexpr const char* kVolumeConfig = "/config/posthouse.toml";

// The name is fixed, because each new container has another host name. MQTT and the dashboard need TLS, because a
// published port is no loopback address.
constexpr const char* kFirstConfig =
    R"(# Written at the first start of the container. Change it with `posthouse config apply`.

[node]
name = "{0}"
data_dir = "{1}"

# Clients need a user (posthouse users add NAME) and the authority (posthouse config ca).
[[listener]]
name = "mqtts"
bind = "0.0.0.0:8883"
tls = true
tls_profile = "strict"
client_certificate = "none"
cert = "{1}/config/tls/mqtts.crt"
key = "{1}/config/tls/mqtts.key"

[api]
bind = "0.0.0.0:18083"

[tls]
ca = "{1}/config/tls/ca.crt"
cert = "{1}/config/tls/node.crt"
key = "{1}/config/tls/node.key"
)";

std::string volume_path() {
  const char* const path = std::getenv("POSTHOUSE_VOLUME");  // NOLINT(concurrency-mt-unsafe): no thread changes it
  return path ? path : "";
}

Result<> file_result(const std::error_code& failed, const std::string& path) {
  if (!failed) return {};
  return fail(port::file_errors::failed, fmt::format("{}: {} (user {})", path, failed.message(), ::geteuid()));
}

/// Writes the files to a new directory.
Result<> write_first_config(const std::string& directory) {
  const std::string name = io::host_name();
  std::error_code failed;
  fs::remove_all(directory, failed);
  if (!failed) fs::create_directories(directory + "/tls", failed);
  PH_TRY(file_result(failed, directory));
  PH_ASSIGN(const io::OwnCertificate own, io::make_own_certificate(name, directory + "/authority"));
  const host::FileRights secret{0600, ::geteuid(), ::getegid()}, open{0644, ::geteuid(), ::getegid()};
  PH_TRY(host::replace_file(directory + "/tls/ca.crt", own.authority, open));
  PH_TRY(host::replace_file(directory + "/tls/node.crt", own.certificate, open));
  PH_TRY(host::replace_file(directory + "/tls/node.key", own.key, secret));
  // A restore may replace tls.ca alone. The listener has its authority in its own file, so clients can still verify it.
  PH_TRY(host::replace_file(directory + "/tls/mqtts.crt", own.certificate + own.authority, open));
  PH_TRY(host::replace_file(directory + "/tls/mqtts.key", own.key, secret));
  return host::replace_file(directory + "/posthouse.toml", fmt::format(kFirstConfig, name, volume_path()), secret);
}

}  // namespace

std::string container_config(const std::string& mounted) {
  if (volume_path().empty()) return {};
  std::error_code ignored;
  return fs::exists(fs::path(mounted).parent_path(), ignored) ? mounted : volume_path() + kVolumeConfig;
}

bool is_volume_config(const std::string& path) {
  return !volume_path().empty() && path == volume_path() + kVolumeConfig;
}

std::string volume_socket() {
  return volume_path().empty() ? std::string() : volume_path() + "/api.sock";
}

Result<> make_volume_config() {
  std::error_code failed;
  if (fs::exists(volume_path() + kVolumeConfig, failed)) return {};
  // The first configuration has no routes and no cluster, and would open the node's data to other clients.
  if (fs::exists(volume_path() + "/store", failed))
    return fail(kConfigMissing,
                volume_path() + " has the data of a node, but no configuration; mount it at /etc/posthouse");
  const std::string directory = volume_path() + "/config";
  PH_TRY(write_first_config(directory + ".new"));
  fs::rename(directory + ".new", directory, failed);
  PH_TRY(file_result(failed, directory));
  return host::sync_directory(volume_path());
}

}  // namespace ph

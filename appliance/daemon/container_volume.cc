#include "daemon/container_volume.h"

#include <fmt/core.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <utility>

#include "host/helper/durable_file.h"
#include "io/config_file.h"
#include "io/tls/pki.h"
#include "port/files.h"

namespace ph {
namespace {

namespace fs = std::filesystem;

constexpr ErrorCode kConfigMissing{"config.missing"};
constexpr const char* kVolumeConfig = "/config/posthouse.toml";

// The name is fixed, because each new container has another host name. The dashboard needs TLS, because a published
// port is no loopback address.
constexpr const char* kFirstConfig =
    R"(# Written at the first start of the container. Change it with `posthouse config apply`.

[node]
name = "{0}"
data_dir = "{1}"

# Clients need a user: posthouse users add NAME
[[listener]]
name = "mqtt"
bind = "0.0.0.0:1883"
tls = false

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

/// Writes the files to a new directory. The key of the authority is deleted, so it can sign no other certificate.
Result<> write_first_config(const std::string& directory) {
  const std::string name = io::host_name();
  const std::string authority = directory + "/authority";
  std::error_code failed;
  fs::remove_all(directory, failed);
  if (!failed) fs::create_directories(directory + "/tls", failed);
  PH_TRY(file_result(failed, directory));
  PH_ASSIGN(const io::PkiIssued ca, io::pki_init(authority));
  PH_ASSIGN(const io::PkiIssued node, io::pki_issue(authority, {name, {"localhost"}, {"127.0.0.1", "::1"}}));
  for (const auto& [from, to] : {std::pair(ca.certificate_file, "/tls/ca.crt"),
                                 {node.certificate_file, "/tls/node.crt"},
                                 {node.key_file, "/tls/node.key"}})
    if (!failed) fs::rename(from, directory + to, failed);
  if (!failed) fs::remove_all(authority, failed);
  PH_TRY(file_result(failed, directory));
  PH_TRY(host::sync_directory(directory + "/tls"));
  return host::replace_file(directory + "/posthouse.toml", fmt::format(kFirstConfig, name, volume_path()),
                            {0600, ::geteuid(), ::getegid()});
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

#include <fmt/core.h>
#include <unistd.h>

#include <filesystem>

#include "base/base64.h"
#include "core/fleet/first_tables.h"
#include "host/fleet/node_setup.h"
#include "host/fleet/operator_directory.h"
#include "host/helper/durable_file.h"
#include "io/clock.h"
#include "io/posix_files.h"
#include "io/tls/fleet_keys.h"

namespace ph::host {
namespace {

constexpr std::string_view kManagerTables = R"(
# For posthouse.toml of each manager. The last line is a secret.
[fleet]
issuers = ["{0}"]
keys = ["{1}", "{3}"]  # of plan.key and spare.key

[fleet.manager]
issuer_key = "{2}"
)";

constexpr std::string_view kRelayTables = R"(
# For posthouse.toml of each relay.
[fleet]
upstream = "datacenter"  # the name of its [[upstream]] that leads to the manager
issuers = ["{0}"]
keys = ["{1}", "{3}"]  # of plan.key and spare.key
)";

constexpr const char* kExampleGroups = R"([[group]]
name = "gateways"
gateways = "gateways.csv"
template = "gateway.toml"
#updates = ["posthouse_0.6.0_x86-64.update"]
#waves = [1, "5%", "25%"]
#soak = "30m"
#failures_max = "2%"
)";

constexpr std::string_view kExampleTemplate =
    R"(# posthouse.toml of each gateway, without [fleet], [tls], [system] and node.name.

[node]
site = "${{value.site}}"

[agent]
dir = "/var/spool/posthouse"
# An appliance also sends its whole systemd journal, as the category "journal". To keep it on the gateway:
#journal = false

{listener}
# A device logs in with a certificate or password of `posthouse fleet devices add`. It verifies the gateway with
# issuer.crt, under one of the certificate_names in gateways.csv.
[[listener]]
name = "devices"
bind = "0.0.0.0:8883"
tls = true
tls_profile = "strict"
client_certificate = "optional"
certificate_as = "username"

{rules}
[[upstream]]
name = "datacenter"
addresses = ["${{value.address}}"]
{subscriptions}
{routes})";

}  // namespace

Result<FleetFiles> new_fleet_files(const std::string& names, bool commands) {
  using security::base64_encode;
  PH_ASSIGN(const io::Issuer issuer, io::make_issuer(names, io::wall_now()));
  PH_ASSIGN(const std::string key, io::new_private_key());
  PH_ASSIGN(const std::string pem, io::private_key_pem(key));
  PH_ASSIGN(const std::string public_key, io::public_key_of(key));
  PH_ASSIGN(const std::string spare, io::new_private_key());
  PH_ASSIGN(const std::string spare_pem, io::private_key_pem(spare));
  PH_ASSIGN(const std::string public_spare, io::public_key_of(spare));
  const auto filled = [&](std::string_view text) {
    return fmt::format(fmt::runtime(text), base64_encode(issuer.certificate), base64_encode(public_key),
                       base64_encode(issuer.private_key), base64_encode(public_spare));
  };
  PH_ASSIGN(const io::CertificateFacts of_issuer, io::certificate_facts(issuer.certificate));
  const std::string gateway =
      fmt::format(fmt::runtime(kExampleTemplate), fmt::arg("listener", fleet::kLocalListener),
                  fmt::arg("subscriptions", commands ? fleet::command_subscriptions() : ""),
                  fmt::arg("routes", fleet::gateway_routes()), fmt::arg("rules", fleet::device_rules()));
  return FleetFiles{{"plan.key", pem, 0600},
                    {"spare.key", spare_pem, 0600},
                    {"manager.toml", filled(kManagerTables), 0600},
                    {"relay.toml", filled(kRelayTables), 0644},
                    {"issuer.crt", of_issuer.pem, 0644},
                    {"fleet.toml", kExampleGroups, 0644},
                    {"signed.txt", "since 0\n", 0644},
                    {"gateway.toml", gateway, 0644},
                    {"gateways.csv", "name,site,address,certificate_names\n", 0644},
                    {".gitignore", "*.key\nmanager.toml\n*.update\n/files/*\n!/files/*.crt\n", 0644}};
}

Result<> write_fleet_files(const std::string& directory, const FleetFiles& files) {
  std::error_code ignored;
  for (const auto& file : files)
    if (const std::string path = directory + "/" + file.name; std::filesystem::exists(path, ignored))
      return fail(io::pki_errors::exists, path + " is there already");
  for (const auto& file : files) {
    const std::filesystem::path path = directory + "/" + file.name;
    PH_TRY(io::PosixFiles().make_directories(path.parent_path()));
    PH_TRY(replace_file(path, file.text, {file.mode, ::geteuid(), ::getegid()}));
  }
  return {};
}

Result<> init_fleet(const std::string& directory, const std::string& names) {
  PH_ASSIGN(const FleetFiles files, new_fleet_files(names, false));
  return write_fleet_files(directory, files);
}

}  // namespace ph::host

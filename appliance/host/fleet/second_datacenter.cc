#include "host/fleet/second_datacenter.h"

#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <sstream>

#include "base/join.h"
#include "base/mask.h"
#include "base/name.h"
#include "core/fleet/first_tables.h"
#include "core/settings/address.h"
#include "core/settings/at.h"
#include "core/settings/key.h"
#include "core/settings/tree.h"
#include "host/helper/durable_file.h"
#include "io/clock.h"
#include "io/fleet_issuer.h"
#include "io/text_file.h"
#include "io/tls/pki_revocation.h"

namespace ph::host {
namespace {

// It gets no grant for commands: gateways take those from one datacenter, or lose the waiting ones at each failover.
constexpr std::string_view kDatacenter = R"(# A datacenter of a fleet. It stores and publishes what the gateways send.

[node]
name = "{name}"

[tls]
ca = "/etc/posthouse/tls/ca.crt"
cert = "/etc/posthouse/tls/node.crt"
key = "/etc/posthouse/tls/node.key"
clock = "floor"

[fleet]
upstream = "manager"
issuers = {issuers}
keys = {keys}

# It brings the revocations and a copy of the manager's state, and carries no events.
[[upstream]]
name = "manager"
addresses = {managers}

{listener}
[receiver]
link = {link}
dir = "{data}/events"

{envelopes}
{grants}{routes})";

Result<std::vector<std::string>> fleet_list(const std::string& directory, const std::string& key) {
  const std::string file = directory + "/relay.toml";
  PH_ASSIGN(const std::string text, io::read_text(file));
  const settings::Value root = settings::read_tree(text);
  std::vector<std::string> out;
  if (const settings::Value* const list = settings::At{&root}.inner("fleet").value(key))
    for (const settings::Value& item : list->items) out.push_back(item.text);
  if (out.empty()) return fail(kBadSetup, file + " has no `fleet." + key + "`");
  return out;
}

Result<std::string> datacenter_configuration(const DatacenterRequest& request, const settings::HostPort& address) {
  PH_ASSIGN(const std::vector<std::string> issuers, fleet_list(request.directory, "issuers"));
  const auto keys = fleet_list(request.directory, "keys").value_or(std::vector<std::string>());
  std::string grants;
  std::vector<std::string> granted;
  for (const std::string& issuer : io::from_base64(issuers)) {
    PH_ASSIGN(const std::string names, io::issuer_names(issuer));
    if (mask_matches(names, request.name))
      return fail(kBadSetup, request.name + " matches " + names + ", so a gateway could enrol under this name");
    if (std::ranges::any_of(granted, [&](const std::string& wide) { return mask_matches(wide, names); })) continue;
    granted.push_back(names);
    grants += fleet::gateway_grant(names, false) + "\n";
  }
  const std::string link = address.is_loopback() ? request.address : "*:" + std::to_string(address.port);
  std::string text = fmt::format(
      fmt::runtime(kDatacenter), fmt::arg("name", request.name), fmt::arg("issuers", settings::quoted_list(issuers)),
      fmt::arg("keys", settings::quoted_list(keys)), fmt::arg("managers", settings::quoted_list(request.managers)),
      fmt::arg("listener", fleet::kLocalListener), fmt::arg("link", settings::in_quotes(link)),
      fmt::arg("data", settings::Node{}.data_dir), fmt::arg("envelopes", fleet::kEnvelopes), fmt::arg("grants", grants),
      fmt::arg("routes", fleet::datacenter_routes()));
  for (const settings::Diagnostic& d : settings::parse(text, {}).diagnostics)
    if (d.severity == settings::Severity::error) return fail(kBadSetup, d.message);
  return text;
}

/// The key leaves the operator's directory with the invitation.
Result<> add_certificate(const std::string& authority, const io::PkiRequest& names, FleetFiles& to) {
  PH_ASSIGN(std::string authorities, io::certificates_pem(authority + "/ca.crt"));
  PH_ASSIGN(const io::PkiIssued own, io::pki_issue(authority, names, io::fleet_validity(io::wall_now())));
  PH_ASSIGN(std::string certificate, io::read_bytes(own.certificate_file));
  PH_ASSIGN(std::string key, io::read_bytes(own.key_file));
  PH_TRY(remove_file(own.key_file));
  PH_TRY(remove_file(own.certificate_file));
  to.push_back({"ca.crt", std::move(authorities), 0644});
  to.push_back({"node.crt", std::move(certificate), 0644});
  to.push_back({"node.key", std::move(key), 0600});
  return {};
}

/// Extends the lists that have the usual form, `to = ["datacenter"]` on one line.
std::string with_target(const std::string& text, const std::string& name) {
  const std::string manager = settings::in_quotes(fleet::kManagerUpstream);
  std::string out;
  std::istringstream lines(text);
  for (std::string line; std::getline(lines, line); out += line + "\n") {
    std::string packed = line;
    std::erase_if(packed, [](char c) { return c == ' ' || c == '\t'; });
    if (const size_t at = line.find(manager); packed.starts_with("to=[") && at < line.find_first_of("#{"))
      line.insert(at + manager.size(), ", " + settings::in_quotes(name));
  }
  return out;
}

/// Returns the first row of the table that passes the test; null if there is none.
const settings::Value* find_row(const settings::Value& root, const char* table, const auto& test) {
  const settings::Entry* const rows = root.find(table);
  if (!rows) return nullptr;
  const auto found = std::ranges::find_if(rows->value.items, test);
  return found == rows->value.items.end() ? nullptr : &*found;
}

bool sends_to(const settings::Value& route, const std::string& upstream) {
  const settings::Entry* const to = route.find("to");
  return to && std::ranges::any_of(to->value.items, [&](const settings::Value& target) {
           const settings::Entry* const named = target.find("upstream");
           return (named ? named->value : target).text == upstream;
         });
}

std::string invitations_file(const DatacenterRequest& request) {
  return std::filesystem::absolute(request.directory) / "datacenters.txt";
}

std::string invitation_line(const DatacenterRequest& request) {
  return request.name + " " + request.address + " " + join_texts(request.managers, " ") + "\n";
}

struct RecordedInvitations {
  std::string own;      // the line of the datacenter; empty if it has none
  std::string address;  // in that line
  std::string others;
};

RecordedInvitations recorded_invitations(const DatacenterRequest& request) {
  RecordedInvitations out;
  std::istringstream lines(io::read_text(invitations_file(request)).value_or(""));
  for (std::string line; std::getline(lines, line);)
    if (line.starts_with(request.name + " ")) {
      out.own = line + "\n";
      std::istringstream(line.substr(request.name.size())) >> out.address;
    } else {
      out.others += line + "\n";
    }
  return out;
}

/// The operator corrects a mistyped port by a second invitation, and the plans must follow it. Any other address of the
/// upstream is the operator's own, such as that of a relay.
Result<> follow_invitation(const DatacenterRequest& request, const settings::Value& upstream, const std::string& file,
                           std::string text) {
  const std::string before = recorded_invitations(request).address;
  const settings::Entry* const addresses = upstream.find("addresses");
  if (!addresses || before == request.address) return {};
  const auto old = std::ranges::find(addresses->value.items, before, &settings::Value::text);
  if (old == addresses->value.items.end()) return {};
  size_t line = 0;
  for (uint32_t number = 1; number < old->place.line; ++number) line = text.find('\n', line) + 1;
  const size_t at = text.find(before, line);
  if (at >= text.find('\n', line)) return fail(kBadSetup, file + " has a form that this command cannot extend");
  return replace_file(file, text.replace(at, before.size(), request.address), rights_of(file));
}

/// A replacement of the first datacenter has the address of the upstream "datacenter".
bool is_in_table(const DatacenterRequest& request) {
  std::string cells = io::read_text(request.directory + "/gateways.csv").value_or("") + ",";
  std::ranges::replace_if(cells, [](char c) { return std::string_view("\r\n\" ;").contains(c); }, ',');
  return cells.contains("," + request.address + ",");
}

}  // namespace

bool is_invited(const DatacenterRequest& request) {
  if (recorded_invitations(request).own != invitation_line(request)) return false;
  const auto issued = io::pki_list(request.directory + "/authority");
  return issued &&
         std::ranges::any_of(*issued, [&](const auto& one) { return one.name == request.name && !one.revoked; });
}

Result<> record_invitation(const DatacenterRequest& request) {
  return replace_file(invitations_file(request), recorded_invitations(request).others + invitation_line(request),
                      {0644, ::geteuid(), ::getegid()});
}

Result<FleetFiles> invite_datacenter(const DatacenterRequest& request) {
  if (!is_name(request.name)) return fail(kBadSetup, "the name of a datacenter is " + std::string(kNameRule));
  if (request.name == fleet::kManagerUpstream || request.name == "files")
    return fail(kBadSetup, "the gateways have a target named " + request.name + " already; choose another name");
  const auto address = settings::parse_host_port(request.address, false);
  if (!address) return fail(kBadSetup, "--datacenter " + settings::in_quotes(request.address) + ": " + address.error());
  if (std::ranges::count(request.managers, request.address) > 0)
    return fail(kBadSetup, "--datacenter is the address of the new node, and --address that of the manager");
  PH_ASSIGN(std::string configuration, datacenter_configuration(request, *address));
  const std::string authority = std::filesystem::absolute(request.directory) / "authority";
  if (std::error_code ignored; !std::filesystem::exists(authority + "/ca.key", ignored))
    return fail(kBadSetup, authority +
                               "/ca.key is missing; with an authority of your own, issue the certificate there, and "
                               "use relay.toml");
  io::PkiRequest names{.name = request.name};
  (io::is_ip_address(address->host) ? names.ip : names.dns).push_back(address->host);
  FleetFiles out{{"posthouse.toml", std::move(configuration), 0644}};
  PH_TRY(add_certificate(authority, names, out));
  return out;
}

Result<> add_datacenter_to_template(const DatacenterRequest& request) {
  const std::string file = std::filesystem::absolute(request.directory) / "gateway.toml";
  PH_ASSIGN(std::string text, io::read_text(file));
  const settings::Value root = settings::read_tree(text);
  const auto is_named = [&](const settings::Value& row) {
    return row.find("name") && row.find("name")->value.text == request.name;
  };
  if (const settings::Value* const upstream = find_row(root, "upstream", is_named))
    return follow_invitation(request, *upstream, file, std::move(text));
  if (is_in_table(request)) return {};
  text = with_target(text, request.name);
  // An appended [[upstream.subscribe]] belongs to the last upstream, which must remain the one with the commands.
  text.insert(std::min(text.find("\n[[upstream]]"), text.size()),
              fmt::format("\n[[upstream]]\nname = {}\naddresses = [{}]\n", settings::in_quotes(request.name),
                          settings::in_quotes(request.address)));
  settings::Diagnostics diagnostics;
  const settings::Value changed = settings::read_document(text, diagnostics);
  const auto is_missed = [&](const settings::Value& route) {
    return sends_to(route, fleet::kManagerUpstream) && !sends_to(route, request.name);
  };
  const auto is_changed = [&](const settings::Value& route) { return sends_to(route, request.name); };
  if (diagnostics.errors() > 0 || find_row(changed, "route", is_missed) || !find_row(changed, "route", is_changed))
    return fail(kBadSetup, file + " has a form that this command cannot extend");
  return replace_file(file, text, rights_of(file));
}

}  // namespace ph::host

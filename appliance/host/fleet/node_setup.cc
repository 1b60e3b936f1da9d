#include "host/fleet/node_setup.h"

#include <fmt/core.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <filesystem>

#include "base/base64.h"
#include "base/mask.h"
#include "base/name.h"
#include "core/fleet/first_tables.h"
#include "core/settings/address.h"
#include "core/settings/at.h"
#include "core/settings/key.h"
#include "core/settings/tree.h"
#include "host/inventory/own_settings.h"
#include "io/clock.h"
#include "io/fleet_issuer.h"
#include "io/text_file.h"
#include "io/tls/fleet_keys.h"

namespace ph::host {
namespace {

void merge_tables(settings::Value& into, const settings::Value& from) {
  using Kind = settings::Value::Kind;
  for (const settings::Entry& entry : from.entries) {
    settings::Entry* const own = into.find(entry.key);
    if (!own) {
      into.entries.push_back(entry);
    } else if (entry.value.is(Kind::table)) {
      merge_tables(own->value, entry.value);
    } else if (entry.key == "issuers" || entry.key == "keys" || entry.key == "watch") {
      for (const settings::Value& item : entry.value.items)
        if (item.is(Kind::table) ? !settings::matching_row(own->value, item)
                                 : std::ranges::count(own->value.items, item.text, &settings::Value::text) == 0)
          own->value.items.push_back(item);
    } else {
      own->value = entry.value;
    }
  }
}

void merge_text(settings::Value& into, const std::string& text) {
  merge_tables(into, settings::read_tree(text));
}

Result<> make_authority_in(const std::filesystem::path& folder, const io::PkiRequest& names, ManagerSetup& to) {
  const auto take = [](FleetFiles& files, const std::string& path, const std::string& name) -> Result<> {
    PH_ASSIGN(std::string text, io::read_bytes(path));
    files.push_back({name, std::move(text), name.ends_with(".key") ? 0600U : 0644U});
    return {};
  };
  const io::PkiValidity validity = io::fleet_validity(io::wall_now());
  PH_ASSIGN(const io::PkiIssued authority, io::pki_init(folder, validity));
  PH_ASSIGN(const io::PkiIssued own, io::pki_issue(folder, names, validity));
  PH_TRY(take(to.for_node, authority.certificate_file, "ca.crt"));
  PH_TRY(take(to.for_node, own.certificate_file, "node.crt"));
  PH_TRY(take(to.for_node, own.key_file, "node.key"));
  PH_TRY(take(to.for_operator, authority.certificate_file, "authority/ca.crt"));
  PH_TRY(take(to.for_operator, authority.key_file, "authority/ca.key"));
  std::error_code ignored;  // pki_issue() has just written the one file
  for (const auto& record : std::filesystem::directory_iterator(folder / "issued", ignored))
    PH_TRY(take(to.for_operator, record.path(), "authority/issued/" + record.path().filename().string()));
  return {};
}

/// The key of the authority must not reach a disk of the node, so its directory is in memory.
Result<> make_authority(const io::PkiRequest& names, ManagerSetup& to) {
  std::string folder = "/dev/shm/posthouse-XXXXXX";
  if (!::mkdtemp(folder.data())) return fail_errno(io::pki_errors::failed, "/dev/shm", errno);
  Result<> made = make_authority_in(folder, names, to);
  std::error_code failed;
  std::filesystem::remove_all(folder, failed);
  if (failed) return fail_errno(io::pki_errors::failed, folder, failed.value());
  return made;
}

/// [tls] switches the API and the links of upstreams to TLS, but their peers do not have the new authority.
void add_tls_table(settings::Value& root, const std::string& directory, FleetFiles& files) {
  if (settings::Entry* const api = root.find("api"); api && api->value.find("bind"))
    merge_text(api->value, "tls = false");
  if (settings::Entry* const upstreams = root.find("upstream"))
    for (settings::Value& one : upstreams->value.items)
      if (const settings::Entry* protocol = one.find("protocol"); !protocol || protocol->value.text == "link")
        merge_text(one, "tls = false");
  // A listener or an upstream may use the usual names already.
  std::string prefix = "tls/";
  settings::for_each_string(root, {}, [&](const std::string&, const settings::Value& value) {
    if (value.text.starts_with(directory + "/tls/")) prefix = "tls/fleet-";
  });
  for (FleetFile& file : files) file.name.insert(0, prefix);
  const auto path = [&](const char* name) { return settings::in_quotes(directory + "/" + prefix + name); };
  merge_text(root,
             fmt::format("[tls]\nca = {}\ncert = {}\nkey = {}\n", path("ca.crt"), path("node.crt"), path("node.key")));
}

/// Beside [tls], a listener that other machines reach must say whether it uses TLS. The first configuration of release
/// 0.4.0 has one that does not. TLS would lock out its clients, so it stays as it is. Returns the addresses of those.
std::vector<std::string> declare_plain_listeners(settings::Value& root) {
  std::vector<std::string> out;
  settings::Entry* const listeners = root.find("listener");
  if (!listeners) return out;
  for (settings::Value& row : listeners->value.items) {
    const settings::Value *const bind = settings::At{&row}.value("bind"), *const psk = settings::At{&row}.value("psk");
    if (!bind || row.find("tls") || (psk && psk->boolean)) continue;
    if (const auto address = settings::parse_host_port(bind->text, true); !address || address->is_loopback()) continue;
    out.push_back(bind->text);
    merge_text(row, "tls = false");
  }
  return out;
}

/// Returns the name for the manager's certificate. A new appliance is called "posthouse" like each other one, so it
/// takes the first label of its address.
Result<std::string> manager_name(const settings::Value& root, const SetupRequest& request) {
  const bool unnamed = request.node == "posthouse" && !settings::At{&root}.inner("node").has("name") &&
                       !settings::At{&root}.inner("system").has("hostname") && !is_name_in_use(root);
  std::string name = request.new_name;
  if (name.empty() && unnamed) {
    const auto address = settings::parse_host_port(request.addresses.front(), false);
    if (!address) return request.node;  // the caller reports it
    if (address->is_loopback() || io::is_ip_address(address->host))
      return fail(kBadSetup, "this node has no name yet, and --address has none for it; add --name NAME");
    name = address->host.substr(0, address->host.find('.'));
  }
  if (name.empty() || name == request.node) return request.node;
  if (is_name_in_use(root))
    return fail(kBadSetup,
                request.node + " keeps its name, which its events or its certificate have; leave out --name");
  if (!is_name(name)) return fail(kBadSetup, "--name must be " + std::string(kNameRule));
  if (mask_matches(request.names, name))
    return fail(kBadSetup, name + " matches " + request.names + ", like a gateway; choose another name with --name");
  return name;
}

/// Returns the tables for a node without routes.
std::string first_routes(const settings::Value& root, const std::string& names) {
  const settings::At receiver = settings::At{&root}.inner("receiver");
  return (receiver.has("peer") ? "" : fleet::gateway_grant(names, true)) +
         (receiver.has("category") ? "" : fleet::kEnvelopes) + (root.find("listener") ? "" : fleet::kLocalListener) +
         fleet::datacenter_routes();
}

Result<> add_receiver(settings::Value& root, const SetupRequest& request, const settings::HostPort& address) {
  const auto at = [&root](const char* table, const char* key) { return settings::At{&root}.inner(table).value(key); };
  if (!at("receiver", "link")) {
    const std::string link = address.is_loopback() ? request.addresses.front() : "*:" + std::to_string(address.port);
    merge_text(root, "receiver.link = " + settings::in_quotes(link));
  } else if (const auto bound = settings::parse_host_port(at("receiver", "link")->text, true);
             bound && bound->is_loopback() && !address.is_loopback()) {
    return fail(kBadSetup, "receiver.link is a loopback address, which no gateway reaches as " + address.host);
  } else if (request.has_senders &&
             !(at("receiver", "tls") ? at("receiver", "tls")->boolean : root.find("tls") != nullptr)) {
    return fail(kBadSetup,
                "a fleet needs TLS at receiver.link, which would lock out the senders in `posthouse fleet list`; "
                "give them certificates first, or remove them with `posthouse fleet forget`");
  }
  if (at("receiver", "tls")) merge_text(root, "receiver.tls = true");
  if (root.find("route")) return {};
  const std::string data = at("node", "data_dir") ? at("node", "data_dir")->text : settings::Node{}.data_dir;
  if (!at("receiver", "dir")) merge_text(root, "receiver.dir = " + settings::in_quotes(data + "/events"));
  merge_text(root, first_routes(root, request.names));
  return {};
}

}  // namespace

Result<std::string> with_fleet_tables(const std::string& configuration, const std::string& addition,
                                      const std::string& origin) {
  settings::Diagnostics diagnostics;
  const settings::Value added = settings::read_document(addition, diagnostics);
  settings::Settings unused;
  settings::read_settings(added, unused, diagnostics);
  for (const settings::Entry& entry : added.entries)
    if (entry.key != "fleet")
      diagnostics.error(entry.place, "only [fleet] can be added", "use `posthouse config apply`");
  if (diagnostics.errors() > 0) {
    std::string text = settings::Outcome{.diagnostics = diagnostics.take()}.to_string(origin);
    if (text.ends_with('\n')) text.pop_back();
    return fail(kBadSetup, std::move(text));
  }
  if (added.entries.empty()) return fail(kBadSetup, origin + " has no table [fleet]");
  settings::Value root = settings::read_tree(configuration);
  merge_tables(root, added);
  return settings::write_tree(std::move(root));
}

bool manages(const std::string& configuration, const std::string& names, const std::vector<std::string>& addresses) {
  const settings::Value root = settings::read_tree(configuration);
  const settings::At own = settings::At{&root}.inner("fleet");
  const settings::Value *const issuers = own.value("issuers"), *const link =
                                                                   settings::At{&root}.inner("receiver").value("link");
  if (!own.has("manager") || !issuers || !link) return false;
  const auto port_of = [](const std::string& text) { return text.substr(text.rfind(':') + 1); };
  return port_of(link->text) == port_of(addresses.front()) &&
         std::ranges::any_of(issuers->items, [&](const settings::Value& issuer) {
           return io::issuer_names(security::base64_decode(issuer.text).value_or("")) == names;
         });
}

Result<ManagerSetup> plan_manager(const SetupRequest& request) {
  settings::Value root = settings::read_tree(request.configuration);
  if (const settings::At own = settings::At{&root}.inner("fleet"); own.has("manager") || own.has("upstream"))
    return fail(kBadSetup, request.node + " belongs to a fleet already");
  PH_ASSIGN(const std::string node, manager_name(root, request));
  if (node != request.node) merge_text(root, "node.name = " + settings::in_quotes(node));
  io::PkiRequest names{.name = node};
  for (const std::string& text : request.addresses) {
    const auto address = settings::parse_host_port(text, false);
    if (!address) return fail(kBadSetup, "--address " + settings::in_quotes(text) + ": " + address.error());
    if (address->host != node) (io::is_ip_address(address->host) ? names.ip : names.dns).push_back(address->host);
  }
  ManagerSetup out{.node = node, .own_routes = root.find("route") != nullptr};
  const bool commands = !out.own_routes && !settings::At{&root}.inner("receiver").has("peer");
  PH_ASSIGN(out.for_operator, new_fleet_files(request.names, commands));  // checks the pattern
  PH_TRY(add_receiver(root, request, *settings::parse_host_port(request.addresses.front(), false)));
  if (!root.find("tls")) {
    PH_TRY(make_authority(names, out));
    add_tls_table(root, request.directory, out.for_node);
    out.plain_listeners = declare_plain_listeners(root);
  }
  merge_text(root, std::ranges::find(out.for_operator, "manager.toml", &FleetFile::name)->text);
  if (!settings::At{&root}.inner("fleet").has("watch"))
    merge_text(root, "[[fleet.watch]]\nname = " + settings::in_quotes(request.names));
  out.for_node.push_back({"posthouse.toml", settings::write_tree(std::move(root))});
  return out;
}

}  // namespace ph::host

// The checks of [fleet] that compare several keys.
#include "base/base64.h"
#include "base/mask.h"
#include "core/fleet/gateway.h"
#include "core/settings/at.h"
#include "core/settings/fleet.h"
#include "core/settings/key.h"
#include "core/settings/tree.h"

namespace ph::settings {
namespace {

constexpr size_t kWatchesMax = 1000;
constexpr size_t kTrustedMax = 8;  // keys, and issuers

void check_watches(const At& at, const fleet::Options& options, Diagnostics& out) {
  if (options.watches.size() > kWatchesMax)
    return out.error(at.row("watch", kWatchesMax).place("name"),
                     "more than " + std::to_string(kWatchesMax) + " [[fleet.watch]] tables",
                     "use patterns such as \"shop-*\"");
  for (size_t i = 0; i < options.watches.size(); ++i) {
    const Value* const given = at.row("watch", i).value("name");
    if (!given || !given->is(Value::Kind::string)) continue;  // read_fleet() has reported it
    const std::string& mask = options.watches[i].name;
    const Place place = at.row("watch", i).place("name");
    const std::string key = "`fleet.watch.name`: " + in_quotes(mask.substr(0, 80));
    if (mask.empty() || mask != fleet::clean_name(mask) || mask.find_first_of(" ,;?[]{}|^$") != std::string::npos) {
      out.error(place, key + " can match no node name", "write one pattern for each table; * is its only wildcard");
      continue;
    }
    for (size_t earlier = 0; earlier < i; ++earlier) {
      if (!mask_matches(options.watches[earlier].name, mask)) continue;
      out.unsafe(place, key + " has no effect, because " + in_quotes(options.watches[earlier].name) + " matches first",
                 "move this table before the other one");
      break;
    }
  }
}

void check_trusted(const At& at, const std::string& key, const std::vector<std::string>& list, Diagnostics& out) {
  if (list.size() > kTrustedMax)
    out.error(at.place(key), "`fleet." + key + "` has more than " + std::to_string(kTrustedMax) + " elements");
  for (size_t i = 0; i < list.size(); ++i)
    if (!security::base64_decode(list[i]).value_or("").starts_with('\x30'))  // a SEQUENCE of DER
      out.error(at.item(key, i), "an element of `fleet." + key + "` is damaged",
                "copy it as one line from a file of `posthouse fleet init`");
}

void check_plan_rights(const At& at, const Settings& settings, Diagnostics& out) {
  const Fleet& fleet = settings.fleet;
  for (size_t i = 0; i < fleet.allow.size(); ++i)
    if (const std::string& right = fleet.allow[i];
        right != "config" && right != "update" && right != "trust" && right != "diagnose" && right != "actions")
      out.error(at.item("allow", i), "`fleet.allow` has " + in_quotes(right),
                R"(write "config", "update", "trust", "diagnose" or "actions")");
  for (size_t i = 0; i < fleet.keep.size(); ++i)
    if (fleet.keep[i].contains('.') || !find_table(fleet.keep[i]))
      out.error(at.item("keep", i), "`fleet.keep` has " + in_quotes(fleet.keep[i]) + ", which is no top-level table");
  if (at.has("window") && !parse_hours(fleet.window))
    out.error(at.place("window"), "`fleet.window` is no period of the day", "write \"02:00-05:00\"");
  if (fleet.allow.empty()) return;
  if (fleet.keys.empty() || fleet.upstream.empty())
    out.error(at.place("allow"), "`fleet.allow` needs `fleet.keys` and `fleet.upstream`");
  if (settings.cluster.enabled()) out.error(at.place("allow"), "a node of a cluster takes no plans");
}

void check_fleet_upstream(const At& at, const Settings& settings, Diagnostics& out) {
  const std::string& name = settings.fleet.upstream;
  if (name.empty()) return;
  const auto found = std::ranges::find(settings.upstreams, name, &Upstream::name);
  if (found == settings.upstreams.end())
    out.error(at.place("upstream"), "`fleet.upstream`: there is no upstream " + in_quotes(name));
  else if (found->protocol != Protocol::link || !found->tls.value_or(false))
    out.error(at.place("upstream"), "`fleet.upstream`: upstream " + in_quotes(name) + " must be a link with TLS");
  if (settings.fleet.manager)
    out.error(at.place("upstream"), "`fleet.upstream` and [fleet.manager] exclude each other");
}

void check_fleet_roles(const At& at, const Settings& settings, Diagnostics& out) {
  const Fleet& fleet = settings.fleet;
  const bool receives = settings.receiver && !settings.receiver->link.empty() && settings.receiver->tls.value_or(false);
  if (fleet.enrols && (receives || settings.cluster.enabled()))
    out.error(at.place("upstream"), "an enrolled gateway can neither receive links nor join a cluster",
              "set tls.cert and tls.key to a certificate of `posthouse pki`");
  if (!fleet.token.empty() && !fleet.enrols)
    out.error(at.place("token"), "`fleet.token` needs `fleet.upstream`, and a table [tls] without `cert` and `key`");
  if (!fleet.issuers.empty() && !fleet.manager && fleet.upstream.empty())
    out.error(at.place("issuers"), "`fleet.issuers` needs `fleet.upstream` or [fleet.manager]",
              "otherwise this node would accept revoked gateways");
  if (!fleet.manager) return;
  if (!receives) out.error(at.place("manager"), "[fleet.manager] needs `link` with TLS in [receiver]");
  if (fleet.manager->absent_max < fleet.manager->certificate_life)
    out.error(at.inner("manager").place("absent_max"), "`absent_max` is shorter than `certificate_life`");
}

}  // namespace

void complete_tls(const Value& root, Settings& settings, Diagnostics& out) {
  if (!settings.tls) return;
  const At at = At{&root}.inner("tls");
  const std::string files = fleet_directory(settings.node.data_dir) + "/node";
  const bool managed = !settings.fleet.upstream.empty();
  if (managed && !at.has("cert") && !at.has("key")) {
    settings.tls->cert = files + ".crt";
    settings.tls->key = files + ".key";
  } else {
    for (const char* key : {"cert", "key"})
      if (!at.has(key)) report_missing("tls", key, at.place(key), out);
  }
  settings.fleet.enrols = managed && settings.tls->cert == files + ".crt" && settings.tls->key == files + ".key";
}

void check_fleet(const Value& root, const Settings& settings, Diagnostics& out) {
  const At at = At{&root}.inner("fleet");
  check_watches(at, settings.fleet.list, out);
  check_trusted(at, "keys", settings.fleet.keys, out);
  check_trusted(at, "issuers", settings.fleet.issuers, out);
  check_plan_rights(at, settings, out);
  check_fleet_upstream(at, settings, out);
  check_fleet_roles(at, settings, out);
}

}  // namespace ph::settings

#include "core/settings/hazards.h"

#include <string>

#include "core/security/address.h"
#include "core/settings/address.h"
#include "core/settings/at.h"
#include "core/settings/dead_patterns.h"
#include "core/settings/dead_rules.h"
#include "core/settings/key.h"
#include "core/settings/paths.h"
#include "core/settings/tree.h"

namespace ph::settings {
namespace {

/// The agent deletes the files that it has delivered, unless `mode` is "tail". A directory of the operating system is
/// therefore accepted only if the operator has chosen a mode.
void source_directory(const At& agent, const Agent& settings, Diagnostics& out) {
  if (settings.mode_set || settings.dir.empty()) return;
  const std::string_view system = system_directory(settings.dir);
  if (system.empty()) return;
  out.error(agent.place("dir"),
            "`agent.dir` is " + in_quotes(settings.dir) + ", and the agent deletes the files that it has delivered; " +
                in_quotes(system) + " belongs to the operating system",
            "write `mode = \"tail\"` to keep the files, or `mode = \"spool\"` if they may be deleted");
}

/// Whoever may send a PROXY header can claim any address, and so pass rules, bans and `allow_from`.
void proxies(const At& at, const std::string& bind, const ProxyProtocol& row, Diagnostics& out) {
  if (!row.on && !row.proxies.empty()) out.error(at.place("proxies"), "`proxies` needs `proxy_protocol = true`");
  for (size_t i = 0; i < row.proxies.size(); ++i)
    if (!security::parse_network(row.proxies[i]))
      out.error(at.item("proxies", i), in_quotes(row.proxies[i].substr(0, 80)) + " is no address or network",
                R"(write "10.1.2.3", "10.0.0.0/8" or "2001:db8::/32")");
  if (const Value* list = at.value("proxies"); list && list->is(Value::Kind::array) && list->items.empty())
    return out.error(list->place, "`proxies` is empty");
  const auto address = parse_host_port(bind, true);
  if (row.on && row.proxies.empty() && address && !address->is_loopback())
    out.unsafe(at.place("proxy_protocol"),
               "with `proxy_protocol`, whoever reaches " + in_quotes(bind) + " can claim any address",
               R"(list the load balancers in this table: `proxies = ["10.0.0.2"]`)");
}

/// TLS is expected on every listener that other machines can reach.
void listener(const At& at, const Listener& l, bool has_tls_table, Diagnostics& out) {
  const auto address = parse_host_port(l.bind, true);
  if (!address || address->is_loopback()) return;
  const bool certified = l.tls && l.client_certificate == ClientCertificate::required;
  if (at.has("allow_anonymous") && l.allow_anonymous.value_or(false) && !certified)
    out.warning(at.place("allow_anonymous"),
                "listener " + in_quotes(l.bind) + " accepts clients without credentials from other machines");
  if (l.tls || l.psk) return;
  if (has_tls_table && !at.has("tls"))
    out.error(at.place("bind"), "listener " + in_quotes(l.bind) + " does not use TLS, although there is a [tls] table",
              "write `tls = true`, or `tls = false` if connections without encryption are intended");
  else if (!at.has("tls"))
    out.unsafe(
        at.place("bind"),
        "listener " + in_quotes(l.bind) + " takes passwords and messages from other machines without TLS",
        "write `tls = true` with `cert` and `key`, or `tls = false` if connections without encryption are intended");
  else
    out.warning(at.place("bind"),
                "listener " + in_quotes(l.bind) + " accepts connections from other machines without TLS",
                "passwords and messages can be read on the network");
}

}  // namespace

void note_stars_in_filters(const Value& root, Diagnostics& out) {
  constexpr std::string_view kFilterKeys[] = {
      "route.topics",         "broker.rewrite.from",    "upstream.subscribe.filter",
      "receiver.peer.topics", "receiver.peer.commands", "receiver.peer.send_commands"};
  const auto note = [&out](const std::string& key, const Value& filter) {
    out.note(filter.place, "`" + key + "`: the * in " + in_quotes(filter.text.substr(0, 80)) + " matches only a *",
             "the wildcards of MQTT are + for one level, and # for all further levels");
  };
  for_each_string(root, {}, [&](const std::string& key, const Value& filter) {
    if (filter.text.contains('*') && std::ranges::count(kFilterKeys, key) > 0) note(key, filter);
  });
  // In a deny rule it is an error (core/security/lint.h).
  if (const Value* rules = At{&root}.inner("broker").value("acl"))
    for (const Value& rule : rules->items) {
      const Value *permission = At{&rule}.value("permission"), *topics = At{&rule}.value("topics");
      if (!permission || permission->text != "allow" || !topics) continue;
      for (const Value& filter : topics->items)
        if (filter.text.contains('*')) note("broker.acl.topics", filter);
    }
}

void check_hazards(const Value& root, const Settings& settings, Diagnostics& out) {
  const At file{&root};
  note_stars_in_filters(root, out);
  check_dead_patterns(root, out);
  if (settings.agent) source_directory(file.inner("agent"), *settings.agent, out);
  for (size_t i = 0; i < settings.listeners.size(); ++i)
    listener(file.row("listener", i), settings.listeners[i], file.has("tls"), out);
  for (size_t i = 0; i < settings.listeners.size(); ++i)
    proxies(file.row("listener", i), settings.listeners[i].bind, settings.listeners[i].proxy_protocol, out);
  for (size_t i = 0; i < settings.inputs.size(); ++i) {
    const LineInput& input = settings.inputs[i];
    proxies(file.row("input", i), input.bind, {input.proxy_protocol, input.proxies}, out);
  }
  if (out.errors() == 0) check_dead_rules(root, settings, out);  // a rule with an error lacks some of its conditions
  // The file of a machine that only reads a bucket has no routes.
  if (settings.routes.empty() && std::ranges::count(settings.upstreams, Protocol::s3, &Upstream::protocol) > 0) return;
  // After another error, the table of a component may exist under a misspelled name.
  if (!settings.agent && !settings.receiver && settings.inputs.empty() && settings.listeners.empty() &&
      out.errors() == 0)
    out.error({1, 1}, "no component is configured",
              "add [agent], [receiver], [[input]] or [[listener]]; `posthouse config reference` explains them");
}

}  // namespace ph::settings

#include "core/settings/dead_topics.h"

#include <fmt/core.h>

#include <algorithm>

#include "core/security/lint.h"
#include "core/settings/key.h"

namespace ph::settings {
namespace {

using security::Action;
using security::Rule;

/// Returns the mountpoint with which the filter begins, if no client of the rule can use a topic with it. A client
/// without a mountpoint can, and in a cluster another node may have such a listener.
std::string_view hidden_mountpoint(const Settings& settings, const Rule& rule, std::string_view filter) {
  const Access& access = settings.broker.access;
  const auto realm = std::ranges::find(access.realms, rule.realm, &Realm::name);
  const Authz& authz = realm == access.realms.end() ? access.authz : *realm;
  if (authz.rules_see_mountpoint || settings.cluster.enabled()) return {};
  std::string_view out;
  for (const Listener& listener : settings.listeners) {
    if (listener.realm != rule.realm) continue;
    if (listener.mountpoint.empty()) return {};
    if (listener.mountpoint.ends_with('/') && filter.starts_with(listener.mountpoint)) out = listener.mountpoint;
  }
  return out;
}

/// Returns a filter for all names that a rewrite rule can make.
std::string results_of(const Rewrite& rewrite) {
  const size_t variable = rewrite.to.find_first_of("{%");
  if (variable == std::string::npos) return rewrite.to;
  const size_t slash = rewrite.to.rfind('/', variable);
  return rewrite.to.substr(0, slash == std::string::npos ? 0 : slash + 1) + "#";
}

/// Returns the name that the rules see in place of the filter, if no deny rule has that name.
std::optional<std::string> undenied_rewrite(const Broker& broker, const Rule& rule, const std::string& filter) {
  for (const Rewrite& rewrite : broker.rewrites)
    if (security::intersects(results_of(rewrite), filter)) return std::nullopt;
  const topics::TopicRewrite rewriting(broker.rewrites);
  for (const auto on : {Rewrite::On::publish, Rewrite::On::subscribe}) {
    if (rule.action != Action::all && (rule.action == Action::publish) != (on == Rewrite::On::publish)) continue;
    // The wildcards of a filter stay, which a topic to publish must not have; so ordinary levels stand in for them.
    std::string sample = filter;
    std::ranges::replace(sample, '+', '\1');
    std::ranges::replace(sample, '#', '\2');
    std::optional<std::string> seen = rewriting.apply(on, sample, "\1", "\1");
    if (!seen) continue;
    std::ranges::replace(*seen, '\1', '+');
    std::ranges::replace(*seen, '\2', '#');
    const auto denies = [&](const Rule& other) {
      return other.permission == security::Permission::deny && other.realm == rule.realm &&
             std::ranges::any_of(other.topics, [&](const security::TopicRule& topic) {
               return security::intersects(security::for_any_client(topic), *seen);
             });
    };
    if (std::ranges::none_of(broker.access.rules, denies)) return seen;
  }
  return std::nullopt;
}

}  // namespace

void check_dead_topics(const At& broker, const Settings& settings, Diagnostics& out) {
  const std::vector<Rule>& rules = settings.broker.access.rules;
  size_t faults = 0;
  for (size_t i = 0; i < rules.size() && faults < Diagnostics::kMax; ++i) {
    if (rules[i].permission == security::Permission::allow || rules[i].literal) continue;
    for (size_t t = 0; t < rules[i].topics.size(); ++t) {
      const std::string& filter = rules[i].topics[t].filter;
      const auto report = [&](std::string_view why, std::string_view seen, std::string_view otherwise) {
        ++faults;
        out.unsafe(broker.row("acl", i).item("topics", t),
                   fmt::format("the rule that denies {} misses it, because rules see topics {}",
                               in_quotes(filter.substr(0, 80)), why),
                   fmt::format("write {}{}", in_quotes(seen.substr(0, 80)), otherwise));
      };
      if (const std::string_view mountpoint = hidden_mountpoint(settings, rules[i], filter); !mountpoint.empty())
        report("without the mountpoint", std::string_view(filter).substr(mountpoint.size()),
               ", or set `rules_see_mountpoint = true`; if clients really use this topic, write `literal = true`");
      else if (const auto seen = undenied_rewrite(settings.broker, rules[i], filter))
        report("after [[broker.rewrite]]", *seen, "");
    }
  }
}

}  // namespace ph::settings

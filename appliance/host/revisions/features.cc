#include "host/revisions/features.h"

#include <algorithm>

#include "base/release_features.h"
#include "core/settings/address.h"
#include "core/settings/document.h"
#include "core/settings/filters.h"
#include "core/settings/parse.h"
#include "core/settings/tree.h"

namespace ph::host {
namespace {

bool filters_only_peers(std::string_view configuration) {
  const auto parsed = settings::parse(configuration, "posthouse").settings;
  return parsed && std::ranges::any_of(parsed->routes, [&](const settings::Route& route) {
           return !route.filters.empty() && settings::takes_only_peer_events(*parsed, route);
         });
}

/// Returns true if `test(key, text)` holds for a string of the configuration.
bool has_string(std::string_view configuration, const auto& test) {
  const settings::Value root = settings::read_tree(configuration);
  bool found = false;
  settings::for_each_string(
      root, {}, [&](const std::string& key, const settings::Value& value) { found = found || test(key, value.text); });
  return found;
}

bool has_unicode_escape(std::string_view configuration) {
  return has_string(configuration, [](const std::string& key, const std::string& text) {
    return key.starts_with("route.filter.") && !key.ends_with(".replace") && settings::is_only_for_unicode(text);
  });
}

bool names_interface(std::string_view configuration) {
  return has_string(configuration, [](const std::string&, const std::string& text) {
    return text.starts_with('[') && text.contains('%') && settings::parse_host_port(text, true);
  });
}

bool posts_with_zstd(std::string_view configuration) {
  const settings::Value root = settings::read_tree(configuration);
  const settings::Entry* const upstreams = root.find("upstream");
  return upstreams && std::ranges::any_of(upstreams->value.items, [](const settings::Value& upstream) {
           const settings::Entry *const protocol = upstream.find("protocol"), *const compress =
                                                                                  upstream.find("compress");
           return protocol && compress && protocol->value.text == "http" && compress->value.text == "zstd";
         });
}

// tools/lint/formats.py reads the rows, so each member but `used` is a literal.
constexpr Feature kFeatures[] = {
    {.name = "list of proxies", .since = "0.5.0", .key = "listener.proxies", .restricts_access = true},
    {.name = "list of proxies", .since = "0.5.0", .key = "input.proxies", .restricts_access = true},
    {.name = "tokens without an audience", .since = "0.5.0", .key = "broker.jwt.no_audience", .restricts_access = true},
    {.name = "short pre-shared keys",
     .since = "0.5.0",
     .key = "broker.psk_identity.allow_short_key",
     .restricts_access = false},
    {.name = "consent to plain HTTP", .since = "0.5.0", .key = "broker.http.insecure_plain", .restricts_access = false},
    {.name = "consent to plain HTTP",
     .since = "0.5.0",
     .key = "broker.http_authz.insecure_plain",
     .restricts_access = false},
    {.name = "consent to plain HTTP",
     .since = "0.5.0",
     .key = "cluster.store.insecure_plain",
     .restricts_access = false},
    {.name = "a server that answers with a page",
     .since = "0.5.0",
     .key = "upstream.answers_with_page",
     .restricts_access = false},
    {.name = "zstd for an HTTP server",
     .since = "0.5.0",
     .key = "upstream.compress",
     .restricts_access = false,
     .used = posts_with_zstd},
    {.name = "scope of keep and drop", .since = "0.5.0", .key = "route.drop_scope", .restricts_access = true},
    {.name = "a filter on a route that has only the events of other nodes",
     .since = "0.5.0",
     .key = "route.filter",
     .restricts_access = true,
     .used = filters_only_peers},
    {.name = "a pattern with the escape of a character above 255",
     .since = "0.5.0",
     .key = "route.filter",
     .restricts_access = true,
     .used = has_unicode_escape},
    {.name = "an IPv6 address with its interface, also in other keys",
     .since = "0.5.0",
     .key = "upstream.addresses",
     .restricts_access = false,
     .used = names_interface},
};

/// Returns true if the key at `path` below `at` exists, and has `value` unless that is empty. Searches each element of
/// an array.
bool has_key(const settings::Value& at, std::string_view path, std::string_view value) {
  if (path.empty() && (value.empty() || at.text == value)) return true;
  if (at.is(settings::Value::Kind::array))
    return std::ranges::any_of(at.items, [&](const settings::Value& item) { return has_key(item, path, value); });
  const std::string_view name = path.substr(0, path.find('.'));
  const settings::Entry* inner = path.empty() ? nullptr : at.find(name);
  return inner && has_key(inner->value, path.substr(std::min(path.size(), name.size() + 1)), value);
}

}  // namespace

Features features() {
  return kFeatures;
}

std::vector<Feature> unreadable_features(std::string_view configuration, std::string_view version, Features table) {
  settings::Diagnostics ignored;
  const settings::Value root = settings::read_document(configuration, ignored);  // with the names as they are written
  std::vector<Feature> out;
  for (const Feature& feature : table)
    if (is_older(version, feature.since) && !feature.key.empty() &&
        (feature.used ? feature.used(configuration) : has_key(root, feature.key, feature.value)))
      out.push_back(feature);
  return out;
}

std::vector<std::string> features_above(DataLevel level) {
  std::vector<std::string> out;
  for (const ReleaseFeatureRow& row : kReleaseFeatures)
    if (!level_has(level, row.feature)) out.emplace_back(row.waits);
  return out;
}

std::string readable_from(std::string_view configuration, std::string_view writer, Features table) {
  if (!settings::parse(configuration, "posthouse").settings) return std::string(writer);
  std::string_view oldest = level_name(kPreviousLevel);
  for (const Feature& feature : unreadable_features(configuration, oldest, table))
    if (is_older(oldest, feature.since)) oldest = feature.since;
  return std::string(is_older(writer, oldest) ? writer : oldest);
}

}  // namespace ph::host

#include "host/revisions/features.h"

#include <algorithm>

#include "base/release_features.h"
#include "core/settings/at.h"
#include "core/settings/document.h"
#include "core/settings/parse.h"
#include "core/settings/tree.h"

namespace ph::host {
namespace {

/// Returns true if a valid configuration grants commands without `command_expiry`, as `fleet setup` of release 0.4.0
/// did. Release 0.5.0 finds that unsafe, so it would not start after any change of the file.
bool omits_command_expiry(std::string_view configuration) {
  const settings::Value root = settings::read_tree(configuration);
  const settings::Value* const peers = settings::At{&root}.inner("receiver").value("peer");
  const auto omits_it = [](const settings::Value& peer) {
    const settings::Entry* const commands = peer.find("commands");
    return commands && !commands->value.items.empty() && !peer.find("command_expiry");
  };
  return peers && std::ranges::any_of(peers->items, omits_it) &&
         settings::parse(configuration, "posthouse").errors() == 0;
}

// tools/lint/formats.py reads the rows, so each member but `used` is a literal.
constexpr std::initializer_list<Feature> kFeatures = {
    {.name = "commands of `fleet setup` without an expiry; write the key with 1h",
     .since = "0.6.0",
     .key = "receiver.peer.command_expiry",
     .restricts_access = false,
     .used = omits_command_expiry},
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

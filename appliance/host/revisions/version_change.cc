#include "host/revisions/version_change.h"

#include <fmt/core.h>

#include <algorithm>
#include <vector>

#include "base/data_level.h"
#include "base/join.h"
#include "core/settings/difference.h"
#include "core/settings/inputs.h"
#include "host/revisions/access_carrier.h"
#include "host/revisions/refusal.h"

namespace ph::host {
namespace {

// Beginnings of the names of keys and tables that decide about access to the node.
// clang-format off
constexpr std::string_view kAccessKeys[] = {
    "listener", "input", "tls", "api", "system.admin_keys",
    "receiver.tls", "receiver.insecure_plain", "receiver.peer",
    "broker.authn", "broker.authz", "broker.acl", "broker.user", "broker.psk", "broker.jwt", "broker.http",
    "broker.realm", "broker.flapping_detect"};
// clang-format on

/// Returns true if a name from settings::differences() is one of kAccessKeys, a part of it, or the table above it.
bool decides_access(std::string_view name) {
  if (name.starts_with("[[")) name.remove_prefix(2);
  if (settings::is_input_key(name.substr(0, name.find_first_of(" :=")))) return true;
  return std::ranges::any_of(
      kAccessKeys, [&](std::string_view key) { return name.starts_with(key) || name == key.substr(0, key.find('.')); });
}

/// Returns the rows that the file or the stored cluster keys enable, and the version does not have.
std::vector<Feature> features_in_use(const VersionChange& change, Features table) {
  const std::string used = change.overlay.over(change.file);
  std::vector<Feature> out;
  for (const Feature& feature : table)
    if (!unreadable_features(change.file, change.version, {&feature, 1}).empty() ||
        !unreadable_features(used, change.version, {&feature, 1}).empty())
      out.push_back(feature);
  return out;
}

std::vector<std::string> changed_keys(const VersionChange& change, Features table) {
  return settings::differences(change.overlay.over(change.file), next_configuration(change, table));
}

std::vector<std::string> ending_restrictions(const VersionChange& change, Features table, Features in_use,
                                             const std::vector<std::string>& changed) {
  std::vector<std::string> out;
  const auto add = [&](std::string text) {
    if (std::ranges::find(out, text) == out.end()) out.push_back(std::move(text));
  };
  for (const Feature& feature : in_use)
    if (feature.restricts_access) add(std::string(feature.name));
  // Only the store shows whether a feature without a key has records, and the daemon has locked the store.
  for (const Feature& feature : table)
    if (feature.restricts_access && feature.key.empty() && is_older(change.version, feature.since))
      add(fmt::format("{}, if in use", feature.name));
  for (const std::string& key : changed)
    if (decides_access(key)) add("the changes of " + key);
  return out;
}

std::string titled_list(const std::string& title, const std::vector<std::string>& lines) {
  std::string out = lines.empty() ? "" : title + ":\n";
  for (const std::string& line : lines) out.append("  ").append(line).append("\n");
  return out;
}

}  // namespace

std::string next_configuration(const VersionChange& change, Features table) {
  const std::string next = change.overlay.over(change.next_file);
  return unreadable_features(next, change.version, table).empty() ? next : change.next_file;
}

HelperAnswer list_unreadable_features(const VersionChange& change, Features table) {
  boost::json::array rows;
  std::vector<std::string> names;
  for (const Feature& feature : features_in_use(change, table)) {
    rows.push_back(boost::json::object{{"name", feature.name},
                                       {"since", feature.since},
                                       {"key", feature.key},
                                       {"restricts_access", feature.restricts_access}});
    names.push_back(fmt::format("{} ({}, since {})", feature.name, feature.key, feature.since));
  }
  return {names.empty() ? 0 : kFailed,
          titled_list("version " + change.version + " cannot read these enabled features", names),
          {{"features", std::move(rows)}}};
}

HelperAnswer effects_of(const VersionChange& change, Features table) {
  const std::vector<Feature> in_use = features_in_use(change, table);
  const std::vector<std::string> changed = changed_keys(change, table);
  const std::vector<std::string> restrictions = ending_restrictions(change, table, in_use, changed);
  const bool starts = unreadable_features(change.next_file, change.version, table).empty();

  HelperAnswer listed = list_unreadable_features(change, table);
  std::string text = std::move(listed.text);
  text += titled_list(
      fmt::format("version {} starts with revision {}, so these keys change", change.version, change.revision),
      changed);
  text += titled_list("these restrictions of access end", restrictions);
  if (!starts) text += "version " + change.version + " reads no stored revision, so its daemon would not start\n";
  if (!in_use.empty())
    text += "To keep all other keys, first remove the keys of these features with `posthouse config apply`.\n";
  return {starts ? 0 : kFailed,
          std::move(text),
          {{"revision", change.revision},
           {"starts", starts},
           {"features", std::move(listed.document["features"])},
           {"changed_keys", boost::json::array(changed.begin(), changed.end())},
           {"restrictions", boost::json::array(restrictions.begin(), restrictions.end())}}};
}

void add_access_check(const VersionChange& change, const std::string& confirmed, Features table, HelperAnswer& answer) {
  if (!unreadable_features(change.next_file, change.version, table).empty()) return;  // it does not start at all
  const std::string next = next_configuration(change, table);
  const std::string lost = join_texts(
      settings::differences(next, with_access_of(next, change.overlay.over(confirmed), change.version, table)));
  if (lost.empty()) return;
  constexpr const char* kEffect = "the older version would start without the present access rules";
  constexpr const char* kRemedy = "Remove the keys that it cannot read, with `posthouse config apply`.";
  answer.exit = kFailed;
  answer.text += fmt::format("{}: {}\n    remedy: {}\n", kEffect, lost, kRemedy);
  answer.document.at("obstacles")
      .as_array()
      .push_back(boost::json::object{
          {"code", "access_rules"}, {"about", lost}, {"effect", kEffect}, {"remedy", kRemedy}, {"places", 1}});
}

std::vector<std::string> access_differences(std::string_view before, std::string_view after) {
  std::vector<std::string> out = settings::differences(before, after);
  std::erase_if(out, [](const std::string& key) { return !decides_access(key); });
  return out;
}

}  // namespace ph::host

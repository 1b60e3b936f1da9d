#include "host/inventory/own_settings.h"

#include <algorithm>

#include "core/fleet/first_tables.h"
#include "core/settings/at.h"
#include "core/settings/fleet_template.h"
#include "core/settings/secrets.h"
#include "core/settings/sections.h"
#include "core/settings/tree.h"
#include "host/inventory/inventory.h"

namespace ph::host {
namespace {

bool is_invitation(const settings::Value& root, const Bundle& bundle, const std::string& directory) {
  const settings::At fleet = settings::At{&root}.inner("fleet");
  if (!fleet.has("upstream")) return false;
  if (const settings::Value* const token = fleet.value("token"))
    return token->is(settings::Value::Kind::string) && token->text != settings::kSecretMark;
  const settings::Value* const key = settings::At{&root}.inner("tls").value("key");
  return key && bundle.files.contains(inner_path(key->text, directory));
}

settings::Value& member_of(settings::Value& table, const std::string& key) {
  if (settings::Entry* const found = table.find(key)) return found->value;
  return table.entries.emplace_back(settings::Entry{.key = key}).value;
}

}  // namespace

std::string with_own_settings(const Bundle& bundle, const std::string& present, const std::string& directory) {
  std::string text = bundle.configuration.value_or(present);
  settings::Value root = settings::read_tree(text);
  if (!is_invitation(root, bundle, directory) || !settings::parse(text, "gateway").settings) return text;
  if (!settings::add_machine_keys(root, settings::read_tree(present))) return text;
  return settings::write_tree(std::move(root));
}

bool is_only_system(const std::string& text) {
  settings::Diagnostics syntax;
  const settings::Value root = settings::read_document(text, syntax);
  return syntax.errors() == 0 && root.entries.size() == 1 && root.find("system") &&
         root.find("system")->value.is(settings::Value::Kind::table);
}

Result<std::string> with_system_keys(const std::string& present, const std::string& text, const std::string& hostname) {
  settings::Value given = settings::read_tree(text), root = settings::read_tree(present);
  for (const settings::Entry& entry : member_of(given, "system").entries)
    member_of(member_of(root, "system"), entry.key) = entry.value;

  const auto old = settings::parse(present, hostname).settings,
             fresh = settings::parse_tree(root, hostname, {}).settings;
  // The lines of the result would mean nothing to the author. A listener makes the text a whole configuration.
  if (const settings::Outcome alone = settings::parse(text + "\n" + fleet::kLocalListener, hostname);
      !fresh && !alone.settings)
    return fail(kBadSettingsFile, alone.to_string("posthouse.toml"));
  if (old && fresh && old->node.name != fresh->node.name && is_name_in_use(root)) {
    member_of(member_of(root, "node"), "name") = {.kind = settings::Value::Kind::string, .text = old->node.name};
    return settings::write_tree(std::move(root));
  }
  // The other tables keep their comments, unless [system] has no header and so cannot be cut out.
  const std::string others = settings::without_sections(present, "system");
  if (settings::read_tree(others).find("system")) return settings::write_tree(std::move(root));
  std::erase_if(root.entries, [](const settings::Entry& entry) { return entry.key != "system"; });
  return others + (others.ends_with("\n\n") ? "" : "\n") + settings::write_tree(std::move(root));
}

bool is_name_in_use(const settings::Value& configuration) {
  constexpr const char* kTables[] = {"tls", "route", "agent", "receiver", "cluster"};
  return std::ranges::any_of(kTables, [&](const char* table) { return configuration.find(table) != nullptr; });
}

}  // namespace ph::host

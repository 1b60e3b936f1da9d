#include "host/inventory/own_settings.h"

#include <algorithm>
#include <functional>
#include <iterator>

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

/// Returns `present` with [system] of `root`, which is its tree. The other tables keep their comments, unless [system]
/// has no header and so cannot be cut out.
std::string with_system_of(settings::Value root, const std::string& present) {
  const std::string others = settings::without_sections(present, "system");
  if (settings::read_tree(others).find("system")) return settings::write_tree(std::move(root));
  std::erase_if(root.entries, [](const settings::Entry& entry) { return entry.key != "system"; });
  return others + (others.ends_with("\n\n") ? "" : "\n") + settings::write_tree(std::move(root));
}

}  // namespace

std::string with_own_settings(const Bundle& bundle, const std::string& present, const std::string& directory) {
  std::string text = bundle.configuration.value_or(present);
  settings::Value root = settings::read_tree(text);
  if (!is_invitation(root, bundle, directory) || !settings::parse(text, "gateway").settings) return text;
  if (!settings::add_machine_keys(root, settings::read_tree(present))) return text;
  return settings::write_tree(std::move(root));
}

Result<> check_invitation(const Bundle& bundle, const std::string& present, const std::string& directory) {
  const settings::Value given = settings::read_tree(bundle.configuration.value_or(""));
  const settings::Value root = settings::read_tree(present);
  const settings::At fleet = settings::At{&root}.inner("fleet");
  const settings::Value* const invited = settings::At{&given}.inner("node").value("name");
  const settings::Value* const own = settings::At{&root}.inner("node").value("name");
  if (!invited || !is_invitation(given, bundle, directory)) return {};
  if (own && own->text == invited->text) return {};
  std::string place;
  if (fleet.has("manager"))
    place = "the manager of a fleet";
  else if (fleet.has("upstream") && own)
    place = "in a fleet as " + own->text;
  if (place.empty()) return {};
  return fail(kBadSettingsFile, "the invitation is for " + invited->text + ", and this node is " + place +
                                    ". To give it that name, as a clone needs, repeat the command with --force");
}

bool is_only_system(const std::string& text) {
  settings::Diagnostics syntax;
  const settings::Value root = settings::read_document(text, syntax);
  return syntax.errors() == 0 && root.entries.size() == 1 && root.find("system") &&
         root.find("system")->value.is(settings::Value::Kind::table);
}

Result<std::string> with_system_keys(const std::string& present, const std::string& text, const std::string& hostname) {
  settings::Value given = settings::read_tree(text), root = settings::read_tree(present);
  for (const settings::Entry& entry : value_of(given, "system").entries)
    value_of(value_of(root, "system"), entry.key) = entry.value;

  const auto old = settings::parse(present, hostname).settings,
             fresh = settings::parse_tree(root, hostname, {}).settings;
  // The lines of the result would mean nothing to the author. A listener makes the text a whole configuration.
  if (const settings::Outcome alone = settings::parse(text + "\n" + fleet::kLocalListener, hostname);
      !fresh && !alone.settings)
    return fail(kBadSettingsFile, alone.to_string("posthouse.toml"));
  if (old && fresh && old->node.name != fresh->node.name && is_name_in_use(root)) {
    value_of(value_of(root, "node"), "name") = {.kind = settings::Value::Kind::string, .text = old->node.name};
    return settings::write_tree(std::move(root));
  }
  return with_system_of(std::move(root), present);
}

std::string on_other_machine(const std::string& node, const std::string& machine) {
  const auto follows_node = [](const settings::Entry& entry) {
    return entry.key == "hostname" || entry.key == "consumer";
  };
  settings::Value root = settings::read_tree(node), other = settings::read_tree(machine);
  std::vector<settings::Entry>& system = value_of(root, "system").entries;
  std::erase_if(system, std::not_fn(follows_node));
  std::ranges::remove_copy_if(value_of(other, "system").entries, std::back_inserter(system), follows_node);
  return with_system_of(std::move(root), node);
}

bool is_name_in_use(const settings::Value& configuration) {
  constexpr const char* kTables[] = {"tls", "route", "agent", "receiver", "cluster"};
  return std::ranges::any_of(kTables, [&](const char* table) { return configuration.find(table) != nullptr; });
}

}  // namespace ph::host

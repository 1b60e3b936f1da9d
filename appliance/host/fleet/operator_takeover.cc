#include "host/fleet/operator_takeover.h"

#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <sstream>

#include "base/base64.h"
#include "base/join.h"
#include "base/mask_overlap.h"
#include "base/name.h"
#include "core/settings/address.h"
#include "core/settings/at.h"
#include "core/settings/key.h"
#include "core/settings/tree.h"
#include "core/settings/units.h"
#include "host/helper/durable_file.h"
#include "host/update/update_file.h"
#include "io/text_file.h"
#include "io/tls/fleet_keys.h"

namespace ph::host {
namespace {

struct TakeoverLine {
  uint64_t serial = 0;
  std::string manager, digest;
};

/// Returns the lines by their serials, whatever order a merge has given them.
Result<std::vector<TakeoverLine>> read_takeovers(const std::string& file) {
  PH_ASSIGN(const auto text, read_if_present(file, io::kUserFileMax));
  std::vector<TakeoverLine> out;
  std::istringstream lines(text.value_or(""));
  for (std::string line; std::getline(lines, line);) {
    if (line.find_first_not_of(" \r") == std::string::npos) continue;
    TakeoverLine& one = out.emplace_back();
    if (!(std::istringstream(line) >> one.serial >> one.manager >> one.digest) || !is_name(one.manager))
      return fail(fleet::kBadTakeover, fmt::format("{} has a damaged line: {}", file, line));
  }
  std::ranges::sort(out, {}, &TakeoverLine::serial);
  return out;
}

std::vector<std::string> former_managers(const std::vector<TakeoverLine>& lines, const std::string& manager) {
  std::vector<std::string> out;
  for (auto line = lines.rbegin(); line != lines.rend() && out.size() < fleet::Takeover::kListMax; ++line)
    if (line->manager != manager && std::ranges::count(out, line->manager) == 0) out.push_back(line->manager);
  return out;
}

Result<std::string> manager_table(const std::string& directory) {
  const std::string file = directory + "/manager.toml";
  PH_ASSIGN(const std::string text, io::read_text(file));
  settings::Value root = settings::read_tree(text);
  settings::Entry* const table = root.find("fleet");
  if (!table || !table->value.find("manager")) return fail(fleet::kBadTakeover, file + " has no table [fleet.manager]");
  // Its issuers and keys may be those from before a rotation.
  std::erase_if(root.entries, [](const settings::Entry& entry) { return entry.key != "fleet"; });
  std::erase_if(root.entries.front().value.entries,
                [](const settings::Entry& entry) { return entry.key != "manager"; });
  return settings::write_tree(std::move(root));
}

/// The new manager copies them into invitations, so they do not come from the former one.
Result<std::vector<std::string>> operator_keys(const std::string& directory, const std::string& signing_key) {
  PH_ASSIGN(const std::string relay, io::read_text(directory + "/relay.toml"));
  std::vector<std::string> out;
  const settings::Value root = settings::read_tree(relay);
  if (const settings::Value* const list = settings::At{&root}.inner("fleet").value("keys"))
    for (const settings::Value& item : list->items) out.push_back(item.text);
  for (const std::string& key : {signing_key, io::read_private_key(directory + "/spare.key").value_or(signing_key)}) {
    PH_ASSIGN(const std::string public_key, io::public_key_of(key));
    if (std::string text = security::base64_encode(public_key); std::ranges::count(out, text) == 0)
      out.push_back(std::move(text));
  }
  return out;
}

Result<> check_request(const TakeoverRequest& request) {
  if (!is_name(request.name)) return fail(fleet::kBadTakeover, "the name of a datacenter is " + std::string(kNameRule));
  if (request.addresses.size() > fleet::Takeover::kListMax)
    return fail(fleet::kBadTakeover, fmt::format("a takeover has at most {} addresses", fleet::Takeover::kListMax));
  for (const std::string& text : request.addresses)
    if (const auto address = settings::parse_host_port(text, false); !address)
      return fail(fleet::kBadTakeover, "--address " + settings::in_quotes(text) + ": " + address.error());
  return {};
}

void set_keys(settings::Value& table, const std::string& lines) {
  for (settings::Entry& entry : settings::read_tree(lines).entries) {
    std::erase_if(table.entries, [&](const settings::Entry& old) { return old.key == entry.key; });
    table.entries.push_back(std::move(entry));
  }
}

/// Removes fleet.upstream, and that upstream unless it has subscriptions. No route of a datacenter sends to it.
void remove_manager_upstream(settings::Value& root, settings::Value& table) {
  const settings::Entry* const named = table.find("upstream");
  if (!named) return;
  const std::string name = named->value.text;
  std::erase_if(table.entries, [](const settings::Entry& entry) { return entry.key == "upstream"; });
  if (settings::Entry* const rows = root.find("upstream"))
    std::erase_if(rows->value.items, [&](const settings::Value& row) {
      return row.find("name") && row.find("name")->value.text == name && !row.find("subscribe");
    });
  std::erase_if(root.entries, [](const settings::Entry& e) { return e.key == "upstream" && e.value.items.empty(); });
}

/// Returns a note for the operator; empty if the table has commands of its own.
std::string add_grant(settings::Value& root, const CommandGrant& grant) {
  settings::Entry* const receiver = root.find("receiver");
  settings::Entry* const peers = receiver ? receiver->value.find("peer") : nullptr;
  const std::string what = grant.name + " the commands " + join_texts(grant.commands);
  std::vector<settings::Value> none;
  std::vector<std::string> earlier;  // only the first table of a name applies
  for (settings::Value& row : peers ? peers->value.items : none) {
    if (!row.find("name")) continue;
    if (const std::string& name = row.find("name")->value.text; name != grant.name) {
      if (!row.find("commands") && mask_overlap(name, grant.name)) earlier.push_back(name);
      continue;
    }
    if (row.find("commands")) return {};
    set_keys(row, fmt::format("commands = {}\ncommand_expiry = \"{}\"\n", settings::quoted_list(grant.commands),
                              settings::format_duration(grant.expiry)));
    if (earlier.empty()) return "Like the former manager, it grants " + what + ".";
    return "It grants " + what + ", but NOT to " + join_texts(earlier) +
           ": their own [[receiver.peer]] comes first, and needs `commands`.";
  }
  return "The former manager granted " + what + ". This node has no such [[receiver.peer]]; add it.";
}

}  // namespace

Result<Promotion> sign_takeover(const TakeoverRequest& request, WallTime now) {
  PH_TRY(check_request(request));
  const std::string directory = std::filesystem::absolute(request.directory), file = directory + "/takeovers.txt";
  PH_ASSIGN(std::string manager, manager_table(directory));
  PH_ASSIGN(const std::string key, io::read_private_key(request.key.empty() ? directory + "/plan.key" : request.key));
  PH_ASSIGN(const std::string public_key, io::public_key_of(key));
  PH_ASSIGN(std::vector<std::string> keys, operator_keys(directory, key));
  PH_ASSIGN(std::vector<TakeoverLine> lines, read_takeovers(file));
  fleet::Takeover takeover{0, request.name, request.addresses, former_managers(lines, request.name),
                           request.drop_queued};
  const std::string digest = update::sha256(peer::pack(takeover) + public_key).substr(0, 16);
  const TakeoverLine last = lines.empty() ? TakeoverLine{} : lines.back();
  const bool repeats = last.digest == digest && !request.replace;
  takeover.serial = repeats ? last.serial : std::max(static_cast<uint64_t>(to_unix_ms(now)), last.serial + 1);
  fleet::SignedTakeover outer{peer::pack(takeover), {}};
  if (request.dry_run) return Promotion{peer::pack(outer), {}, std::move(keys)};
  PH_ASSIGN(outer.signature, io::sign_bytes(key, outer.claim()));
  PH_TRY(fleet::read_takeover(peer::pack(outer)));
  if (!repeats) {
    lines.push_back({takeover.serial, request.name, digest});
    std::string text;
    for (const TakeoverLine& line : lines) text += fmt::format("{} {} {}\n", line.serial, line.manager, line.digest);
    PH_TRY(replace_file(file, text, {0644, ::geteuid(), ::getegid()}));
  }
  return Promotion{peer::pack(outer), std::move(manager), std::move(keys)};
}

Result<Promoted> promoted_configuration(const std::string& configuration, const Promotion& promotion,
                                        const std::vector<CommandGrant>& grants) {
  settings::Value root = settings::read_tree(configuration);
  const std::string before = settings::write_tree(root);
  settings::Entry* const table = root.find("fleet");
  if (!table) return fail(fleet::kBadTakeover, "the node has no table [fleet]");
  Promoted out;
  std::vector<std::string> keys = promotion.keys;
  if (table->value.find("manager")) {
    const std::vector<std::string> added = std::exchange(keys, {});
    if (const settings::Entry* const own = table->value.find("keys"))
      for (const settings::Value& item : own->value.items) keys.push_back(item.text);
    for (const std::string& key : added)
      if (std::ranges::count(keys, key) == 0) keys.push_back(key);
    set_keys(table->value, "keys = " + settings::quoted_list(keys));
  } else {
    set_keys(table->value, "keys = " + settings::quoted_list(keys));
    const settings::Value added = settings::read_tree(promotion.manager);
    if (const settings::Value* const manager = settings::At{&added}.inner("fleet").value("manager"))
      table->value.entries.push_back({.key = "manager", .value = *manager});
    remove_manager_upstream(root, table->value);
    for (const CommandGrant& grant : grants)
      if (std::string note = add_grant(root, grant); !note.empty()) out.notes.push_back(std::move(note));
  }
  if (std::string after = settings::write_tree(std::move(root)); after != before) out.configuration = std::move(after);
  return out;
}

}  // namespace ph::host

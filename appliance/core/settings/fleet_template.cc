#include "core/settings/fleet_template.h"

#include <re2/re2.h>

#include <algorithm>
#include <set>

#include "base/ascii.h"
#include "core/settings/at.h"
#include "core/settings/key.h"
#include "core/settings/secrets.h"
#include "core/settings/tree.h"

namespace ph::settings {
namespace {

constexpr std::string_view kValueMark = "${value.";
constexpr std::string_view kFilesMark = "${files}/";

struct LocalKey {
  const char* table;
  const char* key;
};
constexpr LocalKey kLocalKeys[] = {{"node", "name"}, {"node", "data_dir"}, {"api", "socket"}};

std::set<std::string> local_tables(const std::vector<std::string>& keep) {
  std::set<std::string> out(keep.begin(), keep.end());
  out.insert({"fleet", "tls"});
  return out;
}

/// Returns true for a text like "${values.site}" or "${site}", which would reach the gateways as it is.
bool has_misspelt_value(const std::string& text, const std::vector<fleet::PlanValue>& values) {
  static const RE2 kExact(R"(\$\{value\.)"), kSimilar(R"((?i)(\$\(?|\{)\s*values?\.)");
  std::string rest = text;
  RE2::GlobalReplace(&rest, kExact, "");
  return RE2::PartialMatch(rest, kSimilar) || std::ranges::any_of(values, [&](const fleet::PlanValue& value) {
           const bool of_broker = value.column == "username" || value.column == "clientid";
           return !of_broker && text.contains("${" + value.column + "}");
         });
}

bool holds_secret(NamedFile::Kind kind) {
  using enum NamedFile::Kind;
  return kind == key || kind == passwords || kind == psk || kind == jwt_secret || kind == server_key ||
         kind == server_secret;
}

/// A cell of the table must not lead a plan to another file of the operator, such as the plan key.
bool stays_below(const std::string& name) {
  const std::string between = "/" + name + "/";
  return !between.contains("//") && !between.contains("/../") && !name.contains('\0');
}

Value string_value(const std::string& text) {
  return {.kind = Value::Kind::string, .text = text};
}

bool has_mark(const Value& string) {
  return string.text.contains(kValueMark) || string.text.contains(kFilesMark);
}

/// Each gateway has a table [tls], which its template may rely on.
void add_any_certificate(Value& tree) {
  for (const std::string key : {"ca", "cert", "key"}) value_of(value_of(tree, "tls"), key) = string_value("/" + key);
}

}  // namespace

Value read_template(std::string_view text, Diagnostics& out) {
  Value root = read_document(text, out);
  use_current_names(root, out);
  const auto refuse = [&out](const Value* value, const std::string& name) {
    if (value) out.error(value->place, "no plan changes " + name, "remove it from the template");
  };
  for (const char* table : {"fleet", "tls", "cluster"}) refuse(At{&root}.value(table), "[" + std::string(table) + "]");
  for (const auto& [table, key] : kLocalKeys)
    refuse(At{&root}.inner(table).value(key), "`" + full_name(table, key) + "`");
  return root;
}

std::vector<fleet::PlanValue> fill_values(Value& tree, const std::vector<fleet::PlanValue>& values, Diagnostics& out) {
  std::vector<fleet::PlanValue> used;
  for_each_string(tree, {}, [&](const std::string&, Value& string) {
    std::string& text = string.text;
    if (has_misspelt_value(text, values))
      return out.error(string.place, "a value is misspelt", "write ${value.COLUMN}");
    for (size_t at = text.find(kValueMark); at != text.npos; at = text.find(kValueMark, at)) {
      const size_t first = at + kValueMark.size(), end = text.find('}', first);
      if (end == text.npos) return out.error(string.place, "${value. has no closing brace");
      const std::string column = ascii_lower(text.substr(first, end - first));
      const auto found = std::ranges::find(values, column, &fleet::PlanValue::column);
      if (found == values.end()) return out.error(string.place, "the table has no column " + in_quotes(column));
      if (std::ranges::count(used, column, &fleet::PlanValue::column) == 0) used.push_back(*found);
      text.replace(at, end + 1 - at, found->text);
      at += found->text.size();
      if (text.size() > fleet::kTemplateMax) return out.error(string.place, "the text is too long with its values");
    }
  });
  return used;
}

std::vector<TemplateFile> template_files(const Value& tree, Diagnostics& out) {
  std::vector<TemplateFile> found;
  std::optional<std::vector<NamedFile>> named;  // most templates have no mark, and need no parsing
  for_each_string(tree, {}, [&](const std::string& key, const Value& string) {
    if (!string.text.contains("${files")) return;
    if (!named) named = parse_tree(tree, "gateway", {}).files;
    const auto use = std::ranges::find(*named, string.place, &NamedFile::place);
    if (use == named->end())
      return out.error(string.place, "`" + key + "` names no file",
                       key.ends_with(".file") ? "this key takes no file; keep users in broker.authn.password_file"
                                              : R"(for a secret, write { file = "${files}/NAME" })");
    const std::string name = string.text.starts_with(kFilesMark) ? string.text.substr(kFilesMark.size()) : "";
    if (!stays_below(name))
      return out.error(string.place, in_quotes(string.text) + " is no file below the directory `files`",
                       R"(write "${files}/NAME")");
    const auto known = std::ranges::find(found, name, &TemplateFile::name);
    (known == found.end() ? found.emplace_back(name, false, string.place) : *known).secret |= holds_secret(use->kind);
  });
  if (found.size() > fleet::kPlanFilesMax)
    out.error(found.back().place, "a plan carries at most " + std::to_string(fleet::kPlanFilesMax) + " files");
  return found;
}

void set_file_paths(Value& tree, const std::function<std::string(const std::string& name)>& path_of) {
  for_each_string(tree, {}, [&](const std::string&, Value& string) {
    if (string.text.starts_with(kFilesMark)) string.text = path_of(string.text.substr(kFilesMark.size()));
  });
}

void add_local_keys(Value& tree, const Value& local, const std::vector<std::string>& keep, Diagnostics& out) {
  restore_secrets(tree, local, out);
  for (const std::string& table : local_tables(keep)) {
    if (const Entry* planned = tree.find(table))
      out.error(planned->place, "the template has [" + table + "], which `fleet.keep` of the gateway protects");
    else if (const Entry* own = local.find(table))
      tree.entries.push_back(*own);
  }
  for (const auto& [table, key] : kLocalKeys)
    if (const Value* own = At{&local}.inner(table).value(key)) value_of(value_of(tree, table), key) = *own;
}

bool add_machine_keys(Value& tree, const Value& local) {
  bool added = false;
  if (const Entry* const own = local.find("system"); own && !tree.find("system")) {
    tree.entries.push_back(*own);
    added = true;
  }
  for (const auto& [table, key] : kLocalKeys) {
    const Value* const own = At{&local}.inner(table).value(key);
    if (!own || std::string_view(key) == "name" || At{&tree}.inner(table).has(key)) continue;
    value_of(value_of(tree, table), key) = *own;
    added = true;
  }
  return added;
}

bool has_template_marks(std::string_view text) {
  bool found = false;
  const Value tree = read_tree(text);
  for_each_string(tree, {}, [&](const std::string&, const Value& string) { found = found || has_mark(string); });
  return found;
}

Outcome check_template(std::string_view text) {
  Diagnostics diagnostics;
  Value tree = read_template(text, diagnostics);
  std::set<Place> unknown;
  for_each_string(tree, {}, [&](const std::string&, const Value& string) {
    if (has_mark(string) || string.text.contains(kSecretMark)) unknown.insert(string.place);
  });
  add_any_certificate(tree);
  Outcome out{.diagnostics = parse_tree(tree, "gateway", std::move(diagnostics)).diagnostics};
  std::erase_if(out.diagnostics, [&](const Diagnostic& d) { return unknown.contains(d.place); });
  return out;
}

std::vector<Diagnostic> template_errors(Value tree, const std::string& name) {
  std::set<Place> secrets;  // only the gateway can check these
  for_each_string(tree, {}, [&](const std::string&, const Value& string) {
    if (string.text.contains(kSecretMark)) secrets.insert(string.place);
  });
  set_file_paths(tree, [](const std::string& file) { return "/" + file; });
  add_any_certificate(tree);
  std::vector<Diagnostic> out = parse_tree(tree, name, {}).diagnostics;
  std::erase_if(out, [&](const Diagnostic& d) { return d.severity != Severity::error || secrets.contains(d.place); });
  // A node starts with an empty address. In a plan, such an address comes from an empty cell of the table.
  for_each_string(tree, {}, [&](const std::string& key, const Value& string) {
    if (string.text.empty() && key.starts_with("upstream.addresses"))
      out.push_back({Severity::error, string.place, "the address is empty", {}});
  });
  if (!tree.find("upstream"))
    out.push_back({Severity::error,
                   {},
                   "the template has no [[upstream]]",
                   "it needs the one that `fleet.upstream` of the gateways names"});
  return out;
}

std::string planned_keys(std::string_view text, const std::vector<std::string>& keep) {
  Value root = read_tree(without_secrets(text));
  for (const LocalKey& local : kLocalKeys)
    std::erase_if(value_of(root, local.table).entries, [&](const Entry& e) { return e.key == local.key; });
  std::erase_if(root.entries, [local = local_tables(keep)](const Entry& e) { return local.contains(e.key); });
  return write_tree(std::move(root));
}

void set_trust(Value& tree, const fleet::PlanTrust& trust, const std::string& authorities_file) {
  for (const auto& [key, list] : {std::pair("keys", &trust.keys), std::pair("issuers", &trust.issuers)}) {
    if (list->empty()) continue;
    Value& array = value_of(value_of(tree, "fleet"), key) = {.kind = Value::Kind::array};
    for (const std::string& text : *list) array.items.push_back(string_value(text));
  }
  if (!authorities_file.empty()) value_of(value_of(tree, "tls"), "ca") = string_value(authorities_file);
}

}  // namespace ph::settings

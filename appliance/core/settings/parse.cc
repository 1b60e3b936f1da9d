#include "core/settings/parse.h"

#include <algorithm>

#include "base/counted.h"
#include "core/settings/check.h"
#include "core/settings/document.h"
#include "core/settings/hazards.h"
#include "core/settings/inputs.h"
#include "core/settings/schema.h"
#include "core/settings/tree.h"

namespace ph::settings {

size_t Outcome::errors() const {
  return static_cast<size_t>(std::count_if(diagnostics.begin(), diagnostics.end(),
                                           [](const Diagnostic& d) { return d.severity == Severity::error; }));
}

size_t Outcome::warnings() const {
  return static_cast<size_t>(std::ranges::count(diagnostics, Severity::warning, &Diagnostic::severity));
}

std::string Outcome::to_string(std::string_view file) const {
  std::string out;
  for (const Diagnostic& d : diagnostics) out += d.to_string(file) + "\n";
  return out;
}

namespace {

/// Returns the table at a dotted path, or null.
const Value* table_at(const Value& root, std::string_view path) {
  const Value* table = &root;
  while (table && !path.empty()) {
    const size_t dot = path.find('.');
    const Entry* e = table->find(path.substr(0, dot));
    table = e ? &e->value : nullptr;
    path = dot == path.npos ? std::string_view() : path.substr(dot + 1);
  }
  return table;
}

using FileKeys = std::initializer_list<std::pair<std::string_view, NamedFile::Kind>>;

/// Adds the files that string keys of a table name.
void add_files(const Value* table, FileKeys keys, std::vector<NamedFile>& to) {
  if (!table) return;
  for (const auto& [key, kind] : keys)
    if (const Entry* e = table->find(key); e && e->value.is(Value::Kind::string) && !e->value.text.empty())
      to.push_back({kind, e->value.text, e->value.place});
}
void add_files(const Value& root, std::string_view path, FileKeys keys, std::vector<NamedFile>& to) {
  add_files(table_at(root, path), keys, to);
}

/// Adds the files of the servers of upstreams.
void add_server_files(const Value& root, std::vector<NamedFile>& to) {
  using Kind = NamedFile::Kind;
  const Value* upstreams = table_at(root, "upstream");
  if (!upstreams) return;
  for (const Value& row : upstreams->items) {
    add_files(&row, {{"ca", Kind::authorities}, {"cert", Kind::server_certificate}, {"key", Kind::server_key}}, to);
    add_files(&row, {{"credentials_file", Kind::server_secret}}, to);
    for (const std::string_view key : {"password", "token"})
      if (const Entry* e = row.find(key); e && e->value.is(Value::Kind::table))
        add_files(&e->value, {{"file", Kind::server_secret}}, to);
  }
}

void add_input_files(const Value& root, std::vector<NamedFile>& to) {
  using Kind = NamedFile::Kind;
  const Value* inputs = table_at(root, "input");
  if (!inputs) return;
  for (const Value& row : inputs->items) {
    add_files(&row, {{"ca", Kind::authorities}, {"cert", Kind::server_certificate}, {"key", Kind::server_key}}, to);
    if (const Value* tokens = table_at(row, "token"))
      for (const Value& token : tokens->items) add_files(token, "secret", {{"file", Kind::server_secret}}, to);
  }
}

std::vector<NamedFile> named_files(const Value& root) {
  using Kind = NamedFile::Kind;
  std::vector<NamedFile> out;
  add_files(root, "tls",
            {{"ca", Kind::authorities}, {"cert", Kind::certificate}, {"key", Kind::key}, {"crl", Kind::revocations}},
            out);
  add_files(root, "broker.authn", {{"password_file", Kind::passwords}}, out);
  if (const Value* listeners = table_at(root, "listener"))
    for (const Value& row : listeners->items)
      add_files(
          &row,
          {{"ca", Kind::authorities}, {"cert", Kind::certificate}, {"key", Kind::key}, {"crl", Kind::revocations}},
          out);
  if (const Value* realms = table_at(root, "broker.realm"))
    for (const Value& row : realms->items) add_files(&row, {{"password_file", Kind::passwords}}, out);
  add_files(root, "broker.psk", {{"file", Kind::psk}}, out);
  add_files(root, "broker.jwt",
            {{"secret_file", Kind::jwt_secret},
             {"public_key_file", Kind::jwt_key},
             {"jwks_file", Kind::jwks},
             {"jwks_ca", Kind::authorities}},
            out);
  add_files(root, "broker.http", {{"ca", Kind::authorities}}, out);
  add_files(root, "broker.http_authz", {{"ca", Kind::authorities}}, out);
  add_files(root, "cluster.store",
            {{"ca", Kind::authorities}, {"cert", Kind::server_certificate}, {"key", Kind::server_key}}, out);
  for (const char* secret : {"fleet.token", "fleet.manager.issuer_key"})
    add_files(root, secret, {{"file", Kind::server_secret}}, out);
  add_server_files(root, out);
  add_input_files(root, out);
  return out;
}

std::vector<NamedPlace> named_places(const Value& root) {
  using Kind = NamedPlace::Kind;
  std::vector<NamedPlace> out;
  auto add = [&](const Value* table, std::string_view name, std::string_view key, Kind kind) {
    if (const Entry* e = table ? table->find(key) : nullptr; e && e->value.is(Value::Kind::string))
      out.push_back({kind, std::string(name).append(".").append(key), e->value.text, e->value.place});
  };
  add(table_at(root, "node"), "node", "data_dir", Kind::state);
  add(table_at(root, "api"), "api", "socket", Kind::socket);
  add(table_at(root, "api"), "api", "bind", Kind::address);
  add(table_at(root, "agent"), "agent", "dir", Kind::folder);
  const Value* receiver = table_at(root, "receiver");
  add(receiver, "receiver", "dir", Kind::folder);
  for (const InputKey& input : kInputKeys) add(receiver, "receiver", input.key, Kind::address);
  if (table_at(root, "cluster.peers") || table_at(root, "cluster.seeds") || table_at(root, "cluster.dns") ||
      table_at(root, "cluster.role"))
    for (const char* key : {"bind", "messages_bind"}) add(table_at(root, "cluster"), "cluster", key, Kind::address);
  add(table_at(root, "cluster.store"), "cluster.store", "bind", Kind::address);
  if (const Value* listeners = table_at(root, "listener"))
    for (const Value& row : listeners->items) add(&row, "listener", "bind", Kind::address);
  if (const Value* inputs = table_at(root, "input"))
    for (const Value& row : inputs->items) add(&row, "input", "bind", Kind::address);
  return out;
}

}  // namespace

Outcome parse(std::string_view text, const std::string& hostname) {
  Diagnostics diagnostics;
  Value root = read_document(text, diagnostics);
  use_current_names(root, diagnostics);
  return parse_tree(root, hostname, std::move(diagnostics));
}

Outcome parse_tree(const Value& root, const std::string& hostname, Diagnostics diagnostics) {
  Settings settings;
  read_settings(root, settings, diagnostics);
  check_settings(root, settings, hostname, diagnostics);
  check_hazards(root, settings, diagnostics);
  Outcome out;
  if (diagnostics.errors() == 0) out.settings = std::move(settings);
  out.diagnostics = diagnostics.take();
  out.files = named_files(root);
  out.places = named_places(root);
  if (const Value* system = table_at(root, "system")) out.system = system->place;
  return out;
}

Checked to_checked(const Outcome& outcome, std::string_view file) {
  Checked out;
  out.text = outcome.to_string(file);
  const size_t errors = outcome.errors(), warnings = outcome.warnings();
  out.exit_code = errors ? 2 : 0;
  out.text += std::string(file) + ": ";
  if (errors) out.text += counted(errors, "error") + (warnings ? ", " : "");
  if (warnings) out.text += counted(warnings, "warning");
  if (!errors) out.text += warnings ? ", otherwise valid" : "valid";
  out.text += "\n";
  return out;
}

}  // namespace ph::settings

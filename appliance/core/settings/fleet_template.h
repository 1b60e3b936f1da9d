// Makes the configuration of a gateway from the template of its plan and the keys that stay local. Pure.
//
// Values replace ${value.COLUMN} inside the strings of the parsed template, so no value can add a key. Local are
// [fleet], [tls], the tables of fleet.keep, node.name, node.data_dir and api.socket.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "core/fleet/plan.h"
#include "core/settings/document.h"
#include "core/settings/parse.h"

namespace ph::settings {

/// Returns the tree of a template. Reports keys that are local on each gateway.
Value read_template(std::string_view text, Diagnostics& out);
/// Inserts the values, and returns those that the template uses. Reports a column that is missing.
std::vector<fleet::PlanValue> fill_values(Value& tree, const std::vector<fleet::PlanValue>& values, Diagnostics& out);

/// A file that a template names as "${files}/NAME".
struct TemplateFile {
  std::string name;
  bool secret = false;  // its key takes passwords or a private key
  Place place;
};
/// Returns each such file of a filled template once. Reports the mark in a key that names no file.
std::vector<TemplateFile> template_files(const Value& tree, Diagnostics& out);
/// Replaces each such name by its path on the gateway.
void set_file_paths(Value& tree, const std::function<std::string(const std::string& name)>& path_of);

/// Adds the local keys and the secrets of `local` to a filled template. Reports tables that both have.
void add_local_keys(Value& tree, const Value& local, const std::vector<std::string>& keep, Diagnostics& out);
/// Adds [system], node.data_dir and api.socket of `local`, unless the tree has them. Returns true if it has added one.
bool add_machine_keys(Value& tree, const Value& local);
/// Returns true if a string of the text has the mark of a value or of a file.
bool has_template_marks(std::string_view text);
/// Checks a template without its values and files. Leaves out all that depends on those, or on the gateway's own keys.
Outcome check_template(std::string_view text);
/// Returns the errors that a filled template has on any gateway with this name.
std::vector<Diagnostic> template_errors(Value tree, const std::string& name);
/// Returns the keys of a configuration that plans replace, as a text that comments and their order do not change.
std::string planned_keys(std::string_view text, const std::vector<std::string>& keep);

/// Sets the keys of a plan's trust. `authorities_file` is empty if the plan has no authorities.
void set_trust(Value& tree, const fleet::PlanTrust& trust, const std::string& authorities_file);

}  // namespace ph::settings

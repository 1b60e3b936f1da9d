// Writes the reference file from the schema. A setting has a single '#' before it, an explanation has "# ", so removing
// the '#' of a line enables the setting.
#include <string>

#include "core/settings/key.h"
#include "core/settings/parse.h"
#include "core/settings/schema.h"
#include "core/settings/scope.h"
#include "core/settings/tree.h"

namespace ph::settings {
namespace {

constexpr size_t kWidth = 100;

void wrap(std::string_view text, std::string& out) {
  std::string line = "#";
  while (!text.empty()) {
    const size_t space = text.find(' ');
    const std::string_view word = text.substr(0, space);
    if (line.size() + 1 + word.size() > kWidth) {
      out += line + "\n";
      line = "#";
    }
    line += " ";
    line += word;
    text = space == text.npos ? std::string_view() : text.substr(space + 1);
  }
  if (line.size() > 1) out += line + "\n";
}

void write_key(const TableInfo& table, const KeyInfo& key, std::string& out) {
  wrap(key.doc, out);
  std::string facts = key.type;
  if (!key.range.empty()) facts += ": " + key.range;
  facts += key.required ? "; required" : !key.fallback.empty() ? "; default " + key.fallback : "; no fixed default";
  if (is_node_key(full_name(table.path, key.name))) facts += "; node setting";
  if (!key.live) facts += "; a change needs a restart";
  wrap("(" + facts + ")", out);
  out += "#" + std::string(key.name) + " = " + (key.fallback.empty() ? key.example : key.fallback) + "\n\n";
}

}  // namespace

std::string reference() {
  std::string out;
  wrap(
      "Reference of posthouse.toml, written by `posthouse config reference`: every table and setting with its "
      "meaning, type, range and default. Where there is no default an example is shown.",
      out);
  out += "#\n";
  wrap(
      "Sizes are \"64KiB\", \"10MiB\", \"2GiB\" (powers of two) or \"64kB\", \"10MB\", \"2GB\" (powers of ten), "
      "durations "
      "\"500ms\", \"30s\", \"5m\", \"2h\", \"7d\", rates \"8MiB/s\". A number without a unit is an error where a unit "
      "belongs, "
      "and so are unknown settings. [[...]] tables may be repeated.",
      out);
  out += "#\n";
  wrap(
      "SIGHUP and `posthouse config apply` change a running node without dropping MQTT clients or events, except for "
      "settings whose description contains \"a change needs a restart\". In a cluster, a node setting applies to one "
      "node, and `posthouse config apply` changes all other settings on all nodes.",
      out);
  for (const TableInfo& table : schema()) {
    out += "\n" + std::string(kWidth, '#') + "\n";
    wrap(table.doc, out);
    out += "#" + table.header() + "\n\n";
    for (const KeyInfo& key : table.keys) write_key(table, key, out);
    out.pop_back();
  }
  return out;
}

}  // namespace ph::settings

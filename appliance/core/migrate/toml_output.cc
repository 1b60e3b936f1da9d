#include "core/migrate/toml_output.h"

#include <fmt/format.h>
#include "base/printable.h"

namespace ph::migrate {

std::string toml_text(std::string_view text) {
  std::string out = "\"";
  for (unsigned char c : text) {
    if (c == '"' || c == '\\') out.push_back('\\');
    if (c < 0x20 || c == 0x7F)
      out += fmt::format("\\u{:04x}", c);
    else
      out.push_back(static_cast<char>(c));
  }
  return out + "\"";
}

std::string toml_list(const std::vector<std::string>& items) {
  std::string out = "[";
  for (const std::string& item : items) out += (out.size() > 1 ? ", " : "") + toml_text(item);
  return out + "]";
}

void TomlOutput::note(std::string_view text) {
  ++notes_;
  line("# " + program_ + ": " + printable(text));
}

void TomlOutput::append(const TomlOutput& part, const std::vector<std::string>& against) {
  notes_ += part.notes_;
  if (against.empty()) return lines(part.text_);
  line("");
  for (const std::string& reason : against) note("DISABLED: " + reason);
  for (std::string_view rest = part.text_; !rest.empty();) {
    const std::string_view row = rest.substr(0, rest.find('\n'));
    rest.remove_prefix(row.size() + 1);
    if (!row.empty()) text_.append(row.starts_with('#') ? "" : "# ").append(row).append("\n");
  }
}

}  // namespace ph::migrate

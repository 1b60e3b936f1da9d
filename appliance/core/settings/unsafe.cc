#include "core/settings/unsafe.h"

#include <algorithm>
#include <iterator>
#include <ranges>

#include "core/settings/sections.h"

namespace ph::settings {

std::vector<Diagnostic> unsafe_errors(const Outcome& outcome) {
  std::vector<Diagnostic> out;
  std::ranges::copy_if(outcome.diagnostics, std::back_inserter(out), &Diagnostic::unsafe);
  return out;
}

void tolerate_unsafe(Outcome& outcome) {
  for (Diagnostic& each : outcome.diagnostics)
    if (each.unsafe) each.severity = Severity::warning;
}

std::string node_part(std::string_view text) {
  const std::string rest = without_sections(text, "system");
  std::string out;
  for (const auto line : std::views::split(rest, '\n'))
    if (!line.empty()) out.append(line.begin(), line.end()).push_back('\n');
  if (const auto system = parse_system(text); system && system->encrypt != DiskEncryption::none) out += "encrypt\n";
  return out;
}

}  // namespace ph::settings

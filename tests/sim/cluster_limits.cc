#include "sim/cluster_limits.h"

#include <fmt/core.h>

namespace ph::sim {

void Tally::add(const char* kind, Excuse excuse, bool holds) {
  Counts& counts = counts_[{kind, excuse}];
  ++counts.checks;
  counts.broken += !holds;
}

void Tally::add(const Tally& other) {
  for (const auto& [key, counts] : other.counts_) {
    counts_[key].checks += counts.checks;
    counts_[key].broken += counts.broken;
  }
}

std::string Tally::text() const {
  struct Kind {
    uint64_t checks = 0;
    Counts excused;
    std::map<std::string, Counts> by_limit;
  };
  std::map<std::string, Kind> kinds;
  for (const auto& [key, counts] : counts_) {
    Kind& kind = kinds[key.first];
    kind.checks += counts.checks;
    if (!key.second) continue;
    for (Counts* sum : {&kind.excused, &kind.by_limit[key.second->name]}) {
      sum->checks += counts.checks;
      sum->broken += counts.broken;
    }
  }
  std::string out = fmt::format("{:<44}{:>8}{:>9}{:>9}\n", "check, and its limits", "checks", "excused", "needed");
  for (const auto& [name, kind] : kinds) {
    const auto shares = [all = static_cast<double>(kind.checks)](const Counts& c) {
      return fmt::format("{:>8.1f}%{:>9}\n", 100 * static_cast<double>(c.checks) / all, c.broken);
    };
    out += fmt::format("{:<44}{:>8}{}", name, kind.checks, shares(kind.excused));
    for (const auto& [reason, counts] : kind.by_limit) out += fmt::format("    {:<48}{}", reason, shares(counts));
  }
  return out;
}

}  // namespace ph::sim

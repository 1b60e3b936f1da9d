// RouteTable: selects the routes of an event. For categories (events from files and peers) exactly one route matches,
// for MQTT topics every route with a matching filter. Immutable, so all threads can use it. The settings have been
// checked before, so no two masks have the same precedence (settings/check.cc).
//
// Precedence of categories, as in LSD: masks without '*' in the order of the configuration; masks with '*' by the
// length of the text before the first '*'; then the default route.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "base/mask_index.h"
#include "core/mqtt_topics/filter_index.h"

namespace ph::route {

struct Rule {
  std::vector<std::string> categories;  // masks
  std::vector<std::string> topics;      // MQTT filters; a rule with neither is the default route
};

class RouteTable {
 public:
  /// Rules in the order of the configuration; answers are indexes into them.
  explicit RouteTable(const std::vector<Rule>& rules);

  /// The route of a category; nullopt: there is no default route either.
  std::optional<size_t> of_category(std::string_view category) const;

  /// Why: the mask that decided (empty: the default route).
  struct Explained {
    size_t rule = 0;
    std::string_view mask;
  };
  std::optional<Explained> explain(std::string_view category) const;

  /// Returns the routes that match the topic, ascending. `reused` gives the result its memory.
  std::vector<size_t> of_topic(std::string_view topic, std::vector<size_t> reused = {}) const;

 private:
  struct Mask {
    std::string text;
    size_t rule;
  };
  struct Hash {
    using is_transparent = void;
    size_t operator()(std::string_view s) const { return std::hash<std::string_view>{}(s); }
  };
  std::unordered_map<std::string, size_t, Hash, std::equal_to<>> exact_;
  std::vector<Mask> wild_;                            // longest prefix first
  MaskIndex wild_index_;                              // of wild_
  topics::FilterIndex<std::vector<size_t>> filters_;  // with their rules
  std::optional<size_t> default_;
};

}  // namespace ph::route

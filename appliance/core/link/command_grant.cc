#include "core/link/command_grant.h"

#include <algorithm>
#include <utility>

#include "base/fill_template.h"
#include "base/name.h"
#include "base/result.h"
#include "codec/mqtt/text.h"

namespace ph::link {
namespace {

/// Keeps only the widest filters, because a broker may deliver a message once for each. Returns false without room.
bool add_widest(std::vector<CommandFilter>& to, CommandFilter next) {
  for (CommandFilter& other : to)
    if (common_filter(other.filter, next.filter) == next.filter) {
      other.qos = std::max(other.qos, next.qos);
      return true;
    }
  std::erase_if(to, [&next](const CommandFilter& other) {
    if (common_filter(other.filter, next.filter) != other.filter) return false;
    next.qos = std::max(other.qos, next.qos);
    return true;
  });
  if (to.size() == kCommandFiltersMax) return false;
  to.push_back(std::move(next));
  return true;
}

}  // namespace

bool is_command_filter(ByteView filter) {
  return filter.size() <= kCommandFilterMax && mqtt::utf8_valid(filter) && mqtt::filter_valid(filter) &&
         !mqtt::shared_filter(filter) && !filter.starts_with("$exclusive/");
}

std::optional<std::string> common_filter(ByteView a, ByteView b) {
  if (a.starts_with('$') != b.starts_with('$')) return std::nullopt;  // [MQTT-4.7.2-1]
  std::string out;
  while (a != "#" && b != "#") {
    const ByteView left = a.substr(0, a.find('/'));
    const ByteView right = b.substr(0, b.find('/'));
    if (left != right && left != "+" && right != "+") return std::nullopt;
    out += left == "+" ? right : left;
    a.remove_prefix(left.size());
    b.remove_prefix(right.size());
    if (a.empty() || b.empty()) {
      const bool ends = a == b || a == "/#" || b == "/#";  // '#' also matches its parent
      return ends && !out.empty() ? std::optional(out) : std::nullopt;
    }
    out += '/';
    a.remove_prefix(1);
    b.remove_prefix(1);
  }
  return out.append(a == "#" ? b : a);
}

Granted grant_commands(const std::vector<CommandFilter>& wanted, const std::vector<std::string>& grants,
                       ByteView name) {
  PH_ASSERT(is_name(name), "a name has no wildcard and no slash");
  std::vector<std::string> permitted;
  permitted.reserve(grants.size());
  for (const std::string& grant : grants) permitted.push_back(fill_template(grant, {{"{node}", name}}));
  Granted out;
  for (const CommandFilter& one : wanted) {
    bool granted = false;
    for (const std::string& filter : permitted)
      if (auto common = common_filter(one.filter, filter)) {
        granted = add_widest(out.filters, {std::move(*common), one.qos});
        if (!granted) break;
      }
    if (!granted) out.denied.push_back(one.filter);
  }
  return out;
}

}  // namespace ph::link

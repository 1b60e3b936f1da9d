#include "core/tally/verdict.h"

#include <algorithm>

#include "base/counted.h"
#include "base/join.h"
#include "base/json_text.h"

namespace ph::tally {
namespace {

std::string clock_text(uint64_t ms) {
  return to_rfc3339(from_unix_ms(static_cast<int64_t>(ms)));
}

std::string interval_text(const Row& row) {
  return ", sent between " + clock_text(row.from_ms) + " and " + clock_text(row.to_ms);
}

}  // namespace

std::string_view name_of(State state) {
  constexpr std::string_view kNames[] = {"missing", "unknown", "stale", "on_the_way", "complete"};
  return kNames[static_cast<size_t>(state)];
}

std::string origin_name(const Row& row) {
  return row.origin.empty() ? to_hex(origin_of(row.flow)) : row.origin;
}

std::string missing_text(const Row& row) {
  return counted(row.missing, "event") + " missing" + interval_text(row);
}

std::string explain(const Row& row) {
  std::vector<std::string> out{row.missing > 0 ? missing_text(row) : row.reason};
  for (const Row::Wait& wait : row.waiting) {
    if (wait.events > 0) out.push_back(counted(wait.events, "event") + " queued at " + wait.node);
    if (wait.dead_letters > 0) out.push_back(counted(wait.dead_letters, "event") + " in dead letters at " + wait.node);
  }
  if (row.lost() > 0)
    out.push_back(counted(row.lost(), "event") + " lost" + (row.missing > 0 ? "" : interval_text(row)) +
                  ", and resolved by an operator");
  if (row.unverified > 0) out.push_back(counted(row.unverified, "event") + " closed as unverified by an operator");
  if (row.closed_ms > 0) out.push_back("unknown before " + clock_text(row.closed_ms));
  for (const Row::Drop& drop : row.drops)
    if (drop.policy != "filter")
      out.push_back(counted(drop.events, "event") + " dropped at " + drop.node + " (" + std::string(drop.policy) + ")");
  if (row.vanished_bytes > 0)
    out.push_back(counted(row.vanished_bytes, "byte") + " of source files lost before the origin took them");
  std::erase(out, "");
  return join_texts(out, "; ");
}

void add_flow(std::optional<Row>& origin, const Row& flow) {
  if (flow.retired) return;
  if (!origin) origin.emplace().until_ms = flow.until_ms;
  if (origin->flow.empty() || flow.is_worse(*origin)) {
    const std::string text = explain(flow);
    origin->reason = text.empty() ? text : std::string(category_of(flow.flow)) + ": " + text;
    origin->flow = flow.flow;
    origin->state = flow.state;
  }
  if (!flow.origin.empty()) origin->origin = flow.origin;
  origin->intact = origin->intact && flow.intact;
  origin->until_ms = std::min(origin->until_ms, flow.until_ms);
  for (const auto member : {&Row::arrived, &Row::on_the_way, &Row::dropped, &Row::elsewhere, &Row::missing,
                            &Row::resolved, &Row::unverified, &Row::unknown, &Row::unread_bytes})
    *origin.*member += flow.*member;
  origin->taken = origin->taken.value_or(0) + flow.taken.value_or(0);
}

}  // namespace ph::tally

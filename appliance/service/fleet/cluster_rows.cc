#include "service/fleet/cluster_rows.h"

#include <vector>

#include "codec/peer/fields.h"

namespace ph::fleet {
namespace {

constexpr const char* kRowsService = "fleet.rows";

struct RowsRequest {
  uint64_t run = 0;
  uint64_t since = 0;
  std::string after;
  PH_FIELDS(run, since, after)
};

struct RowsPage {
  uint64_t run = 0;
  uint64_t changes = 0;
  std::vector<std::string> rows;
  std::string last;  // the name for the next request; empty: the round is complete
  PH_FIELDS(run, changes, rows, last)
};

}  // namespace

ClusterRows::ClusterRows(Registry& registry, port::Loop& loop, port::Peers& peers)
    : registry_(registry), loop_(loop), peers_(peers), run_(loop.random().next() | 1) {
  peers_.serve(kRowsService,
               [this](const std::string&, ByteView request, port::Peers::Respond respond) { respond(page(request)); });
}

std::string ClusterRows::page(ByteView request) const {
  const RowsRequest asked = peer::unpack<RowsRequest>(request).value_or(RowsRequest{});
  const Instant now = loop_.now();
  RowsPage out{.run = run_, .changes = registry_.changes()};
  for (auto it = registry_.rows().upper_bound(asked.after); it != registry_.rows().end(); ++it) {
    const Row& row = it->second;
    if (asked.run == run_ && (row.change <= asked.since || !(row.first_hand || row.forgotten))) continue;
    out.rows.push_back(encode(row, now));
    if (out.rows.size() < kRowsInPage) continue;
    out.last = it->first;
    break;
  }
  return peer::pack(out);
}

void ClusterRows::pull() {
  std::erase_if(sources_, [this](const auto& source) {
    return source.second.due != Instant::max() && !peers_.find(source.first);
  });
  for (const port::Peers::Node& node : peers_.nodes()) {
    if (!node.up || loop_.now() < sources_[node.name].due) continue;
    sources_[node.name].due = Instant::max();
    ask(node.name, {}, {});
  }
}

void ClusterRows::ask(const std::string& node, std::string after, Begin begin) {
  const Source& source = sources_[node];
  peers_.call(node, kRowsService, peer::pack(RowsRequest{source.run, source.since, std::move(after)}), kCallTimeout,
              [this, node, begin, asked = loop_.now()](const Result<std::string>& answer) {
                // A late answer would make its rows seem newer than they are.
                take(node, loop_.now() - asked < Registry::kTransit ? answer : fail(port::peer_errors::timeout), begin);
              });
}

void ClusterRows::take(const std::string& node, const Result<std::string>& answer, Begin begin) {
  const Instant now = loop_.now();
  Source& source = sources_[node];
  auto got = answer ? peer::unpack<RowsPage>(*answer) : std::nullopt;
  if (got && begin.run == 0) begin = {got->run, got->changes};
  if (got && got->run == begin.run) {
    for (const std::string& bytes : got->rows)
      if (auto gateway = decode(bytes, now, now)) registry_.merge(std::move(*gateway), now);
    if (!got->last.empty()) return ask(node, std::move(got->last), begin);
    source = {begin.run, begin.changes};
  }
  source.due = now + kInterval;
}

}  // namespace ph::fleet

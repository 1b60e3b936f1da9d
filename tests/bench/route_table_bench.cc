// Copies the rows of 19 peers into a routing table, as a starting node does: in packets, from all peers in turn. Each
// second client has one filter, as in the test of EMQX (appliance/service/cluster/docs/scale.md).
#include <benchmark/benchmark.h>
#include <fmt/format.h>

#include <algorithm>

#include "base/result.h"
#include "core/cluster/route_table.h"
#include "io/process_memory.h"

namespace ph::cluster {
namespace {

constexpr uint32_t kPeers = 19;
constexpr uint64_t kRowsInPacket = 500;

/// Returns a row of a peer in the order of the keys: first the filters, then the sessions.
peer::Row row_of(uint32_t node, uint64_t index, uint64_t filters) {
  const uint64_t number = index * kPeers + node;
  if (index < filters) return {filter_row_key(fmt::format("bench/{:09}/#", number))};
  const uint64_t stamp = (uint64_t{1} << 62) + number;
  return {session_row_key(index),
          pack(peer::SessionValue{fmt::format("client-{:013}", number), "a", stamp, stamp, 0, true})};
}

void copy_table(benchmark::State& state) {
  const uint64_t filters = static_cast<uint64_t>(state.range(0)) / 2 / kPeers;
  const uint64_t rows = 3 * filters;
  io::release_memory();
  const uint64_t before = io::resident_bytes();
  FilterSummary summary;
  RouteTable table(std::vector<std::string>(kPeers + 1), summary);
  while (state.KeepRunning())
    for (uint64_t first = 0; first < rows; first += kRowsInPacket)
      for (uint32_t node = 1; node <= kPeers; ++node) {
        state.PauseTiming();
        peer::Rows sent;
        for (uint64_t i = first; i < std::min(rows, first + kRowsInPacket); ++i)
          sent.rows.push_back(row_of(node, i, filters));
        const std::string packet = pack(std::exchange(sent, {}));
        state.ResumeTiming();
        const peer::Rows received = peer::unpack<peer::Rows>(packet).value_or(peer::Rows{});
        for (const peer::Row& row : received.rows)
          if (RouteTable::valid(row)) table.apply(node, row);
        table.take_changed();
      }
  PH_ASSERT(table.node(kPeers).rows.size() == rows, "the table has all rows");
  state.counters["bytes_per_client"] =
      static_cast<double>(io::resident_bytes() - before) / static_cast<double>(state.range(0));
}

// The argument is the number of clients. The second run needs 5 GB.
BENCHMARK(copy_table)->Arg(2'000'000)->Arg(23'750'000)->Iterations(1)->Unit(benchmark::kSecond);

}  // namespace
}  // namespace ph::cluster

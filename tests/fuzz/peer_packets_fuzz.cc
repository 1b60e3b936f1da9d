// Packets of other nodes: the decoder, and the routing table with any rows that it accepts.
#include "base/result.h"
#include "core/cluster/route_table.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace ph;
  const ByteView input(reinterpret_cast<const char*>(data), size);
  if (const auto record = peer::unpack<peer::Record>(input))
    PH_ASSERT(pack(peer::unpack<peer::Record>(pack(*record)).value()) == pack(*record), "round trip");

  const auto packet = peer::unpack<peer::Metadata>(input);
  const auto* const rows = packet ? std::get_if<peer::Rows>(&*packet) : nullptr;
  if (!rows) return 0;
  cluster::FilterSummary summary;
  cluster::RouteTable table({"a", "b"}, summary);
  Random random(1);
  for (const peer::Row& row : rows->rows) {
    if (cluster::RouteTable::valid(row)) table.apply(1, row);
    table.match({"t/1", 1}, random);
    table.for_each_durable_filter(1, [](ByteView) {});
  }
  for (const peer::Row& row : rows->rows) table.apply(1, {row.key, {}, false, true});
  PH_ASSERT(table.node(1).digest == 0 && table.node(1).sessions.empty() && !summary.find("t/1").any, "no row is left");
  return 0;
}

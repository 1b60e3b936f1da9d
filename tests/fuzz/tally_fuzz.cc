// Views with tallies from a malicious peer: a valid one survives encoding, and no comparison crashes.
#include <cstdint>
#include <cstdlib>
#include <vector>

#include "core/tally/comparison.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  namespace tally = ph::tally;
  const auto views = tally::decode_views({reinterpret_cast<const char*>(data), size});
  if (!views || views->empty()) return 0;
  if (!tally::decode_views(tally::encode(*views))) std::abort();
  std::vector<const tally::View*> of_flow;
  for (const tally::View& view : *views)
    if (view.flow == views->front().flow) of_flow.push_back(&view);
  std::vector<tally::Finding> findings = views->front().findings;
  for (const uint64_t now_ms : {uint64_t{1}, 2 * tally::kLastingMs})
    if (tally::compare(of_flow, findings, {now_ms}).flow != views->front().flow) std::abort();
  return 0;
}

// Responses of etcd, and the calls between replicants and cores, out of any bytes.
#include <cstddef>
#include <cstdint>

#include "service/tables/calls.h"
#include "service/tables/etcd_json.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace ph;
  const ByteView bytes(reinterpret_cast<const char*>(data), size);
  const tables::EtcdJson json("/");
  if (const auto head = json.head(bytes)) PH_ASSERT(head->revision > 0, "a head has a revision");
  if (const auto outcome = json.outcome(bytes))
    PH_ASSERT(!outcome->committed || outcome->changed > 0, "so has a commit");
  if (const auto page = json.page(bytes, 0)) PH_ASSERT(!page->more || !page->rows.empty(), "a snapshot advances");
  if (const auto revisions = json.revisions(bytes))
    for (const port::TableRevision& revision : *revisions)
      for (const port::TableChange& change : revision.changes) PH_ASSERT(!change.key.empty(), "the head is no row");
  if (const auto request = peer::unpack<tables::calls::Request>(bytes))
    PH_ASSERT(peer::unpack<tables::calls::Request>(peer::pack(*request)), "a request can be encoded again");
  if (const auto answer = peer::unpack<tables::calls::Answer>(bytes))
    PH_ASSERT(peer::unpack<tables::calls::Answer>(peer::pack(*answer)), "an answer can be encoded again");
  return 0;
}

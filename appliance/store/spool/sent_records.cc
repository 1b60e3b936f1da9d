#include "store/spool/sent_records.h"

#include <algorithm>
#include <string>
#include <utility>

#include "store/spool/late_delivery.h"
#include "store/spool/reserved_sequences.h"

namespace ph::spool {
namespace {

constexpr size_t kHashedMax = 4096;  // includes the id and the time of the events
// A fingerprint has the chain only in these bits. The others still tell records apart where the chain is unknown.
constexpr uint32_t kChainBits = 0xFFFF0000;

/// Returns nullopt if a record cannot be read any more.
std::optional<uint32_t> chain_until(SegmentLog& log, ChainAt at, uint64_t end) {
  for (const auto cursor = log.read_from(at.position); at.position < end;) {
    const auto record = cursor->next();
    if (!record || !*record || disposition_of(**record) != Disposition::deliver) return std::nullopt;
    at = {(*record)->sequence + 1, chain_after(at.chain, **record)};
  }
  return at.chain;
}

}  // namespace

uint32_t chain_after(uint32_t chain, const Record& record) {
  return crc32c(record.block.view().substr(0, kHashedMax), chain);
}

uint32_t fingerprint_of(ByteView block, uint64_t events_before, uint32_t chain) {
  return std::max(crc32c(block.substr(0, kHashedMax), static_cast<uint32_t>(events_before)) ^ (chain & kChainBits), 1U);
}

port::Content compare_record(SegmentLog& log, uint64_t end, uint32_t fingerprint, std::optional<ChainAt> from) {
  if (end > log.durable_end()) return port::Content::different;
  if (end <= log.first_sequence() || log.released(end - 1, end)) return port::Content::unknown;
  const auto cursor = log.read_from(end - 1);
  const auto record = cursor->next();
  if (!record || !*record || (*record)->damaged) return port::Content::unknown;
  // Within a filler, the receiver may have events that a power cut has removed here. No event ever had its last
  // position, though. Another filler that ends there is that of a clone, and covers events that only this node has.
  if (is_filler(**record) && end <= (*record)->sequence) return port::Content::cut_off;
  const uint32_t their_chain = fingerprint ^ fingerprint_of((*record)->block.view(), (*record)->events_before, 0);
  if ((their_chain & ~kChainBits) != 0) return port::Content::different;
  const auto own = from && their_chain != 0 ? chain_until(log, *from, end) : std::nullopt;
  // An equal record alone proves nothing about the earlier ones. An equal chain does: a node that is killed just after
  // a receiver's first answer may have sent more than it has noted (unconfirmed_ends.h), and was not restored.
  if (!own) return port::Content::unknown;
  return (*own & kChainBits) == their_chain ? port::Content::same : port::Content::different;
}

uint64_t events_before(SegmentLog& log, uint64_t position) {
  const auto record = log.read_from(position)->next();
  return record && *record ? (*record)->events_before : log.durable_events();
}

std::optional<port::Batch> read_records(SegmentLog& log, StreamId stream, uint64_t from, uint64_t until,
                                        size_t bytes_max) {
  port::Batch batch{stream, from, from};
  std::string packed;
  for (const auto cursor = log.read_from(from); batch.last < until;) {
    const auto read = cursor->next();
    if (!read || !*read) break;
    const Record& record = **read;
    if (!packed.empty() && packed.size() + record.block.size() > bytes_max) break;
    pack(packed, record.sequence + 1 - batch.last, record.block.view());
    batch.last = record.sequence + 1;
    if (!record.damaged) batch.events += record.events;
  }
  if (packed.empty()) return std::nullopt;
  batch.packed = Slice(std::move(packed));
  return batch;
}

}  // namespace ph::spool

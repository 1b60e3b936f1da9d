#include "service/events/renewed_ids.h"

#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include "base/hash.h"
#include "base/log.h"
#include "base/stored_records.h"
#include "codec/event/block.h"
#include "codec/event/line_positions.h"
#include "codec/event/reused_block.h"
#include "core/link/packed.h"

namespace ph::relay {
namespace {

constexpr uint32_t kRenewedIdsVersion = stored::version("renewed_ids");
constexpr std::string_view kRenewedIdsKey = stored::prefix("renewed_ids");

struct RenewedRecord {
  uint32_t version = kRenewedIdsVersion;
  std::vector<RenewedIds::Run> runs;
  PH_FIELDS(version, runs)
};

bool is_open(const RenewedIds::Run& run) {
  return run.until == UINT64_MAX;
}

/// Returns nullopt if the record is unreadable.
Result<std::optional<std::vector<RenewedIds::Run>>> stored_runs(port::KeyedStore& store) {
  PH_ASSIGN(const auto stored, store.get(kRenewedIdsKey));
  if (!stored) return std::vector<RenewedIds::Run>();
  if (const auto record = peer::unpack<RenewedRecord>(*stored); record && record->version == kRenewedIdsVersion)
    return record->runs;
  return std::nullopt;
}

}  // namespace

RenewedIds::RenewedIds(const NodeId& self, port::Loop& loop, port::KeyedStore& store)
    : self_(self), loop_(loop), store_(store), began_(static_cast<uint64_t>(to_unix_ms(loop.wall_now()))) {}

Result<> RenewedIds::load() {
  PH_ASSIGN(const auto runs, stored_runs(store_));
  if (runs)
    runs_ = *runs;
  else
    stored::skipping("renewed_ids", kRenewedIdsKey);
  if (std::ranges::none_of(runs_, is_open)) return {};
  for (Run& run : runs_)
    if (is_open(run)) run.until = began_;
  write();
  return {};
}

void RenewedIds::renew(uint64_t known) {
  if (known != serial_) return;
  ++serial_;
  std::erase_if(runs_, is_open);
  runs_.insert(runs_.begin(), Run{.from = began_, .salt = loop_.random().next()});
  if (runs_.size() > kRunsMax) runs_.pop_back();
  write();
}

/// Not synced: a link sends no event of the renewed stream before EventSource::will_use(), which is.
void RenewedIds::write() {
  port::WriteBatch batch;
  batch.put(std::string(kRenewedIdsKey), peer::pack(RenewedRecord{.runs = runs_}));
  if (const auto written = store_.write(batch, false); !written)
    log_warn("renewed_ids_not_stored", {{"error", written.error().to_string()}});
}

StreamId RenewedIds::renewed(StreamId stream, uint64_t accepted_ms) const {
  const auto run =
      std::ranges::find_if(runs_, [&](const Run& r) { return accepted_ms >= r.from && accepted_ms < r.until; });
  return run == runs_.end() ? stream : StreamId{mix_bits(stream.value ^ run->salt) | 1};
}

void RenewedIds::apply(port::Batch& batch) const {
  if (runs_.empty()) return;
  std::string packed;
  event::Block block;
  link::for_each_block(batch.packed, batch.first, batch.last, [&](uint64_t first, uint64_t last, const Slice& encoded) {
    const bool is_own =
        event::decode_header_into(encoded.view(), block) && block.id.origin == self_ && block.hops.empty();
    // The ids of the lines of a file derive from their hop stream, which is renewed itself.
    if (!is_own || event::is_of_source_file(block, first, last)) return;
    const auto parts = event::split(encoded.view());
    const StreamId stream = parts ? renewed(block.id.stream, parts->accepted_ms) : block.id.stream;
    if (stream == block.id.stream) return;
    if (packed.empty()) packed = batch.packed.view();
    std::string id;
    put_fixed<uint64_t>(id, stream.value);
    const size_t head_end = static_cast<size_t>(encoded.data() - batch.packed.data()) + parts->head.size();
    packed.replace(head_end - id.size(), id.size(), id);
  });
  if (!packed.empty()) batch.packed = Slice(std::move(packed));
}

}  // namespace ph::relay

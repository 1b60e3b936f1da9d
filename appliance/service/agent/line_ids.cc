#include "service/agent/line_ids.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/coding.h"
#include "base/log.h"
#include "base/stored_records.h"
#include "service/agent/agent_source.h"
#include "service/agent/ledger.h"
#include "service/agent/source_reader.h"

namespace ph::agent {
namespace {

constexpr char kIdsVersion = stored::version("agent_ids");
constexpr std::string_view kIdsPrefix = stored::prefix("agent_ids");
constexpr size_t kSlotBytes = 64;           // divides a page, so a slot is written as a whole
constexpr size_t kCoveredAtStopMax = 4096;  // files; a stop must not read a whole backlog

struct IdSlot {
  StreamId generation;
  IdHistory::Run run;
  CursorFingerprint proof;
};

std::string encode_slot(const IdSlot& slot) {
  std::string out(1, kIdsVersion);
  for (const uint64_t number : {slot.generation.value, slot.run.first, slot.run.epoch, slot.proof.end})
    put_fixed(out, number);
  put_fixed(out, slot.proof.length);
  put_fixed(out, slot.proof.hash);
  put_fixed(out, crc32c(out));
  out.resize(kSlotBytes);
  return out;
}

std::optional<IdSlot> decode_slot(ByteView bytes) {
  Reader in(bytes.substr(1));
  const IdSlot slot{StreamId{in.fixed<uint64_t>()},
                    {in.fixed<uint64_t>(), in.fixed<uint64_t>()},
                    {in.fixed<uint64_t>(), in.fixed<uint32_t>(), in.fixed<uint64_t>()}};
  if (encode_slot(slot) != bytes || !IdHistory{{}, slot.proof}.is_valid()) return std::nullopt;
  return slot;
}

std::string ids_key(StreamId id) {
  std::string key(kIdsPrefix);
  put_key(key, id.value);
  return key;
}

/// Returns the end of the positions that a release without histories may have sent. They keep their ids, as they did.
uint64_t sent_without_history(const Generation& g) {
  uint64_t end = 0;
  for (const auto& c : g.cursors) end = std::max({end, c->read, c->sent_before, c->reservation.sent_below});
  return end;
}

Result<CursorFingerprint> fingerprint_at(port::File& file, uint64_t end, size_t length) {
  std::string bytes(length, '\0');
  PH_ASSIGN(const size_t read, file.read_at(end - length, bytes.data(), length));
  return CursorFingerprint::of(end, ByteView(bytes).substr(0, read));
}

}  // namespace

bool LineIds::enabled() const {
  return !parts_.options.run.ids_file.empty();
}

// --- start and stop

Result<> LineIds::load() {
  if (!enabled()) return {};
  PH_TRY(load_records());
  load_slots();
  parts_.table.each([this](const Generation& g) {
    const auto [state, is_new] = states_.try_emplace(g.id);
    IdHistory& history = state->second.history;
    if (is_new) history.proof.end = sent_without_history(g);
    history.forget_before(first_readable(g));
    history.begin({history.proof.end, parts_.options.run.epoch});
  });
  return {};
}

Result<> LineIds::load_records() {
  return parts_.store.scan(kIdsPrefix, [this](ByteView key, ByteView value) {
    const StreamId id{key.size() == kIdsPrefix.size() + 8 ? load_key(key.data() + kIdsPrefix.size()) : 0};
    if (parts_.run.last.of_other_parts.contains(id)) return true;
    auto history = value.starts_with(kIdsVersion) ? peer::unpack<IdHistory>(value.substr(1)) : std::nullopt;
    if (!parts_.table.find(id)) {
      parts_.ledger.remove(std::string(key));
    } else if (history && history->is_valid()) {
      states_[id].history = std::move(*history);
    } else {
      stored::skipping("agent_ids", key);
      states_[id] = {};  // nothing is proved, so each line gets a new id
    }
    return true;
  });
}

/// A slot that is missing or damaged proves nothing. Its lines get new ids, which can only cause duplicates.
void LineIds::load_slots() {
  const auto file = files_.open(parts_.options.run.ids_file, port::OpenMode::read);
  std::string page(kSlotBytes * 1024, '\0');
  for (uint64_t offset = 0; file; offset += page.size()) {
    const size_t read = (*file)->read_at(offset, page.data(), page.size()).value_or(0);
    for (size_t at = 0; at + kSlotBytes <= read; at += kSlotBytes) {
      const auto slot = decode_slot(ByteView(page).substr(at, kSlotBytes));
      if (!slot || !parts_.table.find(slot->generation)) continue;
      IdHistory& history = states_[slot->generation].history;
      if (slot->proof.end <= history.proof.end) continue;
      history.begin(slot->run);
      history.proof = slot->proof;
      store(slot->generation, history);
    }
    if (read < page.size()) return;
  }
}

void LineIds::start() {
  if (!enabled()) return;
  auto file = files_.open(parts_.options.run.ids_file, port::OpenMode::write_create);
  if (!file || !(*file)->truncate(0)) return;
  slots_ = std::move(*file);
}

void LineIds::stop() {
  size_t covered = 0;
  parts_.table.each([&](Generation& g) {
    if (g.seen.verified && g.readable() && has_tail(g) && covered++ < kCoveredAtStopMax) cover(g, g.size);
  });
  for (const auto& [id, state] : states_)
    if (state.slot) store(id, state.history);
}

void LineIds::store(StreamId id, const IdHistory& history) {
  parts_.ledger.put(ids_key(id), kIdsVersion + peer::pack(history));
}

void LineIds::forget(const Generation& g) {
  const auto state = states_.extract(g.id);
  if (state.empty()) return;
  if (state.mapped().slot) free_slots_.push_back(*state.mapped().slot);
  parts_.ledger.remove(ids_key(g.id));
}

// --- the content

Result<bool> LineIds::verify(Generation& g, uint64_t size) {
  const auto state = states_.find(g.id);
  if (state == states_.end()) return true;
  const CursorFingerprint proof = state->second.history.proof;
  if (proof.length == 0) {  // of a tail copy, which has a fingerprint of its own, or of an older release
    shorten(g, std::max(size, g.tail.copied.end()));
    return true;
  }
  PH_ASSIGN(port::File* const file, parts_.reader.file(g));
  PH_ASSIGN(const CursorFingerprint found, fingerprint_at(*file, proof.end, proof.length));
  return found == proof;
}

void LineIds::shorten(const Generation& g, uint64_t size) {
  const auto state = states_.find(g.id);
  if (state == states_.end() || size >= state->second.history.proof.end) return;
  IdHistory& history = state->second.history;
  history.shorten(size);
  history.begin({size, parts_.options.run.epoch});
  store(g.id, history);
  if (state->second.slot) extend(g, history.proof);
}

void LineIds::cover(Generation& g, uint64_t size) {
  if (!enabled() || g.cursors.empty() || g.in_archive()) return;
  if (const auto state = states_.find(g.id); size <= (state == states_.end() ? 0 : state->second.history.proof.end))
    return;
  const auto file = parts_.reader.file(g);
  const size_t length = std::min<uint64_t>(size, kWindowMax);
  const auto proof = file ? fingerprint_at(**file, size, length) : std::unexpected(file.error());
  if (proof && proof->length == length) extend(g, *proof);
}

/// The slot is not synced. It survives a crash of the process, and after a power cut, lines in flight get new streams.
/// A failed write must not stop the delivery, which may be the only way to free the disk.
void LineIds::extend(const Generation& g, const CursorFingerprint& proof) {
  State& state = states_[g.id];
  state.history.proof = proof;
  if (!state.slot) {
    state.slot = free_slots_.empty() ? slots_used_++ : free_slots_.back();
    if (!free_slots_.empty()) free_slots_.pop_back();
  }
  if (!parts_.run.running) return;  // the file still has the slots of the previous run, or stop() follows
  if (!slots_) start();
  const std::string slot = encode_slot({g.id, state.history.at(proof.end), proof});
  if (slots_ && slots_->write_at(uint64_t{*state.slot} * kSlotBytes, slot)) return;
  if (!std::exchange(failure_logged_, true))
    log_warn("line_ids_not_written",
             {{"path", parts_.options.run.ids_file}, {"effect", "after a crash, lines in flight may arrive twice"}});
}

// --- ids

StreamId LineIds::stream_at(const Cursor& c, uint64_t position) const {
  const auto state = states_.find(c.generation->id);
  return state == states_.end() ? c.stream
                                : id_stream(parts_.run.node, c.stream, state->second.history.at(position).epoch);
}

uint64_t LineIds::next_change(const Generation& g, uint64_t position) const {
  const auto state = states_.find(g.id);
  return state == states_.end() ? UINT64_MAX : state->second.history.next_change(position);
}

void LineIds::assign(const Cursor& c, port::Batch& batch, const CursorFingerprint& window) {
  if (!enabled()) return;
  const IdHistory& history = states_[c.generation->id].history;
  if (history.next_change(batch.first) < batch.last)
    batch.packed = with_ids_of_runs(batch.packed, batch.first, batch.last, c.stream, history);
  if (batch.last > history.proof.end)
    extend(*c.generation, window.end == batch.last ? window : CursorFingerprint{.end = batch.last});
}

}  // namespace ph::agent

#include "store/chunk/history.h"

#include "base/stored_records.h"

namespace ph::chunk {

constinit const std::string_view kFormerNodesKey = stored::prefix("chunk_former_nodes");

namespace {

std::unexpected<Error> other_history(const std::string& finding) {
  return fail(errors::bad_position,
              "the position " + finding +
                  "belongs to another history of this store, as after the restore of a snapshot. Read again without "
                  "--after: with --consumer, or with --since and the time of the snapshot. Some events may repeat");
}

}  // namespace

std::vector<NodeId> decode_nodes(ByteView bytes) {
  constexpr size_t kSize = sizeof(NodeId::raw);
  std::vector<NodeId> out;
  for (; bytes.size() >= kSize && out.size() < kFormerNodesMax; bytes.remove_prefix(kSize))
    out.push_back(NodeId::from_bytes(bytes.substr(0, kSize)).value_or(NodeId{}));
  return out;
}

Result<std::string> History::write(const Position& position) const {
  PH_ASSIGN(const auto record, record_before(position));
  if (!record || record->mark == 0) return texts_.write(position);
  const bool unsynced = record->unsynced_from > 0 && position > Position{record->name, record->unsynced_from};
  PH_ASSIGN(const uint32_t mark, records_.mark_before(*record, position));
  return texts_.write(position, mark | (unsynced ? kUnsyncedMark : 0));
}

Result<Position> History::read(std::string_view text, const CommittedChunks& chunks) const {
  PH_ASSIGN(const Position position, read_of_any_node(text));
  PH_ASSIGN(const auto record, record_before(position));
  const uint32_t mark = texts_.mark_of(text);
  if (record) {
    PH_ASSIGN(const uint32_t own, records_.mark_before(*record, position));
    if (own != (mark & ~kUnsyncedMark)) return other_history("");
  }
  // An empty chunk may vanish, and so may all traces of an expired category.
  if (position == Position{position.chunk} || !chunks.end().chunk) return position;
  if (position.chunk > chunks.end().chunk) return other_history("lies behind the last stored event, so it ");
  PH_ASSIGN(const bool fits, fits_chunk(position, record && mark != 0 && (mark & kUnsyncedMark) == 0, chunks));
  if (!fits) return other_history("");
  return position;
}

/// Returns the record of the chunk that has the line before a position.
Result<std::optional<ChunkRecord>> History::record_before(const Position& position) const {
  if (!position.chunk) return std::nullopt;
  if (position != Position{position.chunk}) return records_.find(position.chunk);
  PH_ASSIGN(const auto end, records_.end_before(position.chunk));
  if (!end) return std::nullopt;
  return records_.find(end->chunk);
}

Result<Position> History::read_of_any_node(std::string_view text) const {
  Result<Position> own = texts_.read(text);
  if (own) return own;
  PH_ASSIGN(const auto former, store_.get(kFormerNodesKey));
  for (const NodeId& node : decode_nodes(former.value_or("")))
    if (const auto position = PositionText(node, category_).read(text)) return *position;
  return own;
}

/// `synced`: the line before the position was durable when it was read, so only a restore can have removed it.
Result<bool> History::fits_chunk(const Position& position, bool synced, const CommittedChunks& chunks) const {
  PH_ASSIGN(const auto written, records_.end_before(next_name(position.chunk, 0)));
  PH_ASSIGN(const auto chunk, chunks.find(position.chunk));
  if (!chunk) return !written || written->chunk == position.chunk;
  if (position > chunk->end()) return !synced || !written || position <= *written;
  if (position == chunk->end() || compression_of(chunk->file) != Compression::none) return true;
  // Without a mark, only a cut line reveals other content.
  if (position.inflated > 0) return false;
  const auto file = chunks.read(*chunk);
  if (!file) return true;  // the reader reports the gap or the error
  char before = 0;
  PH_TRY((*file)->read_at(position.offset - 1, &before, 1));
  return before == '\n';
}

}  // namespace ph::chunk

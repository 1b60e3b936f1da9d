#include "service/lsd/lsd_request.h"

#include <algorithm>

#include "base/compression.h"

namespace ph::relay {
namespace {

/// Returns the events as lines of a file, which `buffer` may hold.
ByteView lines_of(const post::Piece& piece, const LsdRequestOptions& options, std::string& buffer) {
  const ByteView text = piece.entry->text.view().substr(piece.offset, piece.size);
  if (!options.envelope)
    return piece.entry->block.kind == event::BlockKind::lines ? text : buffer.assign(text).append("\n");
  const envelope::Envelope envelopes(piece.entry->block, *options.envelope);
  buffer.clear();
  post::for_each_event(piece, [&](const post::Piece& event) {
    if (buffer.size() > lsd::kLengthMax) return;  // an envelope can be a hundred times as long as its line
    envelopes.append(buffer, event.offset);
    buffer += '\n';
  });
  return buffer;
}

}  // namespace

/// Lines of one category that become one event.
struct LsdRequest::Run {
  std::string category;
  std::string lines;
  lsd::Token token;
};

LsdRequest::LsdRequest() {
  lsd::begin_frame(frame_);
}

void LsdRequest::put(ByteView category, lsd::Token token, ByteView lines, const LsdRequestOptions& options) {
  if (options.gzip && lines.size() >= kGzipMin)
    lsd::put_compressed_event(frame_, category, token, gzip(lines));
  else
    lsd::put_event(frame_, category, token, lines);
  tokens_.push_back(token);
}

void LsdRequest::put(Run& run, const LsdRequestOptions& options) {
  if (run.lines.empty()) return;
  put(run.category, run.token, run.lines, options);
  run.lines.clear();
}

bool LsdRequest::add(const post::Request& events, const LsdRequestOptions& options) {
  Run run;
  std::string buffer;
  size_t bytes_max = 4;
  for (const post::Piece& piece : events.pieces) {
    const post::Entry& entry = *piece.entry;
    const std::string& category = entry.block.category;
    const ByteView lines = lines_of(piece, options, buffer);
    if (bytes_max += lsd::event_bytes_max(category.size(), lines.size(), piece.events); bytes_max > lsd::kLengthMax)
      return false;
    const bool by_byte = entry.block.kind == event::BlockKind::lines &&
                         entry.last - entry.first == entry.block.id.last - entry.block.id.first;
    const lsd::Token token{
        entry.stream.value,
        by_byte ? entry.first + (event::position_at(entry.block, piece.offset + piece.size) - entry.block.id.first)
                : entry.last};
    // Large blocks of an agent are sent as they are; small ones are combined.
    const bool large = lines.size() >= kRunBytes / 8;
    if (large || run.category != category || run.token.inode != token.inode ||
        run.lines.size() + lines.size() > kRunBytes)
      put(run, options);
    if (large) {
      put(category, token, lines, options);
      continue;
    }
    run.category = category;
    run.token = token;
    run.lines += lines;
  }
  put(run, options);
  return true;
}

Slice LsdRequest::take_frame() {
  lsd::end_frame(frame_, 0, lsd::kRequestNewEvents);
  return Slice(std::exchange(frame_, {}));
}

bool LsdRequest::answered_by(std::vector<lsd::Token> answer) const {
  if (answer.size() != tokens_.size()) return false;
  std::vector<lsd::Token> asked = tokens_;
  std::sort(asked.begin(), asked.end());
  std::sort(answer.begin(), answer.end());
  return asked == answer;
}

}  // namespace ph::relay

#include "service/kafka/sent_marks.h"

#include <algorithm>

#include "base/coding.h"

namespace ph::relay {
namespace {

constexpr char kSentMarksVersion = 1;

}  // namespace

void SentMarks::restore(ByteView record, const std::vector<port::OpenStream>& open) {
  Reader in(record);
  const bool known = in.fixed<char>() == kSentMarksVersion;
  std::map<StreamId, uint64_t> ends;
  while (known && !in.at_end()) {
    const StreamId stream{in.fixed<uint64_t>()};
    ends[stream] = in.varint();
  }
  for (const port::OpenStream& stream : open) {
    const uint64_t end = known && in.ok() ? ends[stream.stream] : stream.assigned;
    if (end > stream.settled) marks_[stream.stream] = {end, end};
  }
}

uint64_t SentMarks::sent_before(StreamId stream) const {
  const auto mark = marks_.find(stream);
  return mark == marks_.end() ? 0 : mark->second.before;
}

void SentMarks::raise(StreamId stream, uint64_t end) {
  Mark& mark = marks_[stream];
  mark.end = std::max(mark.end, end);
}

void SentMarks::passed(StreamId stream, uint64_t position) {
  if (const auto mark = marks_.find(stream); mark != marks_.end() && mark->second.end <= position) marks_.erase(mark);
}

std::string SentMarks::encode() const {
  std::string out(1, kSentMarksVersion);
  for (const auto& [stream, mark] : marks_) {
    put_fixed<uint64_t>(out, stream.value);
    put_varint(out, mark.end);
  }
  return out;
}

}  // namespace ph::relay

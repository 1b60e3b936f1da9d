#include "service/events/published_mark.h"

#include <utility>

#include "base/coding.h"
#include "base/stored_records.h"

namespace ph::relay {

PublishedMark::PublishedMark(const std::string& route, const std::string& target, commit::Committer& committer)
    : key_(stored::prefix("published_mark") + route + "/" + target), committer_(committer) {}

Result<> PublishedMark::load(port::KeyedStore& store) {
  PH_ASSIGN(const auto value, store.get(key_));
  if (!value) return {};
  Reader in(*value);
  const bool known = in.fixed<uint8_t>() == stored::version("published_mark");
  earlier_stream_ = {in.varint()};
  earlier_end_ = in.varint();
  if (known && in.ok()) return {};
  stored::skipping("published_mark", key_);
  earlier_end_ = 0;
  return {};
}

void PublishedMark::move(StreamId stream, uint64_t end, port::Task durable) {
  if (covers(stream, end)) end = earlier_end_;
  std::string value(1, static_cast<char>(stored::version("published_mark")));
  put_varint(value, stream.value);
  put_varint(value, end);
  port::WriteBatch entries;
  entries.put(key_, std::move(value));
  moved_ = !covers(stream, end - 1);
  committer_.request_alone(std::move(entries), std::move(durable));
}

void PublishedMark::remove() {
  if (!std::exchange(moved_, false)) return;
  port::WriteBatch entries;
  entries.remove(key_);
  committer_.request_alone(std::move(entries), [] {}, commit::Sync::later);
}

}  // namespace ph::relay

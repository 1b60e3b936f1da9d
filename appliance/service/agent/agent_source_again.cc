// AgentSource: reads lines again that a target has sent, beside its cursor: to compare them with those of a receiver,
// or because a receiver has lost them.
#include <algorithm>
#include <string>
#include <utility>

#include "base/log.h"
#include "service/agent/agent_source.h"

namespace ph::agent {

port::Content AgentSource::compare(StreamId stream, uint64_t end, uint32_t fingerprint) {
  const Cursor* const c = streams_.find(stream);
  if (!c || c->end || end <= c->settled) return port::Content::unknown;
  Generation& g = *c->generation;
  const auto file = parts_.reader->file(g);
  if (!file) return port::Content::unknown;
  std::string bytes(std::min<uint64_t>(end, kWindowMax), '\0');
  const auto size = (*file)->read_at(end - bytes.size(), bytes.data(), bytes.size());
  if (!size) return port::Content::unknown;
  if (*size == bytes.size() && static_cast<uint32_t>(CursorFingerprint::of(end, bytes).hash) == fingerprint)
    return port::Content::same;
  // A file that its producer has replaced is no rollback: the scan ends its generation.
  return parts_.reader->unchanged(g).value_or(false) ? port::Content::different : port::Content::unknown;
}

std::optional<port::Batch> AgentSource::read_again(StreamId stream, uint64_t from, uint64_t until, size_t bytes_max) {
  const Cursor* const c = streams_.find_any(stream);
  if (!c || until <= c->far) return port::Batch{stream, from, until};
  Generation& g = *c->generation;
  if (!parts_.running || (g.readable() && !g.verified)) return std::nullopt;
  if (!g.readable() || from >= g.size) {
    log_error("lost_lines_not_resent", {{"target", target_.name}, {"path", parts_.path(g)}, {"bytes", until - from}});
    return port::Batch{stream, from, until};
  }
  Cursor probe;
  probe.generation = &g;
  probe.source = this;
  probe.stream = stream;
  probe.settled = probe.read = from;
  probe.in_oversize.reset();
  // The lines have waited for their continuation before.
  probe.tail_size = g.size;
  probe.split_since = probe.tail_since = parts_.loop.now() - std::chrono::hours(24);
  const auto final_size = g.final_size;
  if (until == g.size) g.final_size = until;  // a last line without a newline was sent as well
  auto outcome = parts_.reader->read(probe, std::min<uint64_t>(bytes_max, until - from));
  if (g.final_size == until) g.final_size = final_size;
  if (outcome.read) return std::move(outcome.read->batch);
  if (outcome.no_data == SourceReader::NoData::hole) return port::Batch{stream, from, outcome.hole_end};
  return std::nullopt;
}

}  // namespace ph::agent

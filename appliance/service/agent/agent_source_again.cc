// AgentSource: reads lines again that a target has sent, beside its cursor: to compare them with those of a receiver,
// or because a receiver has lost them.
#include <algorithm>
#include <string>
#include <utility>

#include "base/log.h"
#include "service/agent/agent_source.h"
#include "service/agent/ledger.h"
#include "service/agent/scan.h"
#include "service/agent/source_options.h"

namespace ph::agent {

port::Content AgentSource::compare(StreamId stream, uint64_t end, uint32_t fingerprint) {
  const Cursor* const c = streams_.find(stream);
  if (!c || end <= c->settled || !parts_.run.last.examined) return port::Content::unknown;
  Generation& g = *c->generation;
  if (c->end) return copy_reader_.compare(*c, end, fingerprint);
  const auto file = parts_.reader.file(g);
  if (!file) return copy_reader_.compare(*c, end, fingerprint);
  std::string bytes(std::min<uint64_t>(end, kWindowMax), '\0');
  const auto size = (*file)->read_at(end - bytes.size(), bytes.data(), bytes.size());
  if (!size) return port::Content::unknown;
  if (*size == bytes.size() && static_cast<uint32_t>(CursorFingerprint::of(end, bytes).hash) == fingerprint)
    return port::Content::same;
  // A file that its producer has replaced is no rollback: the scan ends its generation.
  return parts_.reader.unchanged(g).value_or(false) ? port::Content::different : port::Content::unknown;
}

std::optional<port::Batch> AgentSource::read_again(StreamId stream, uint64_t from, uint64_t until, size_t bytes_max) {
  const Cursor* const c = streams_.find_any(stream);
  if (!c || until <= c->far) return port::Batch{stream, from, until};
  Generation& g = *c->generation;
  if (!parts_.run.running || (g.readable() && !g.seen.verified)) return std::nullopt;
  // A tailed log gets no copy for its delivered lines. The relay may have passed them on, so they count as no loss.
  if (!awaits_far() && (!g.readable() || g.seen.unreadable) && g.tail.copied.exists())
    if (const uint64_t copied = g.tail.copied.parts.front().first; from < copied)
      return g.readable() ? std::nullopt : std::optional(port::Batch{stream, from, std::min(copied, until)});
  if (from >= (g.readable() ? g.size : g.tail.copied.end())) {
    if (!awaits_far()) return port::Batch{stream, from, until};
    log_error("lost_lines_not_resent",
              {{"target", target_.name}, {"path", source_path(parts_.options, g)}, {"bytes", until - from}});
    if (!g.readable()) count({.dropped_bytes = until - std::max(from, c->far)}, nullptr);
    return port::Batch{stream, from, until};
  }
  Cursor probe;
  probe.generation = &g;
  probe.source = this;
  probe.stream = stream;
  probe.settled = probe.read = from;
  probe.in_oversize.reset();
  probe.end = c->end;
  // The lines have waited for their continuation before.
  probe.events.tail_size = g.size;
  probe.events.split_since = probe.events.tail_since = parts_.loop.now() - std::chrono::hours(24);
  const auto final_size = g.final_size;
  if (until == g.size) g.final_size = until;  // a last line without a newline was sent as well
  const size_t bytes = std::min<uint64_t>(bytes_max, until - from);
  auto outcome = reads_copy(probe) ? copy_reader_.read(probe, bytes) : parts_.reader.read(probe, bytes);
  if (g.final_size == until) g.final_size = final_size;
  if (outcome.read && outcome.read->lost_bytes > 0)
    count({.dropped_bytes = std::min(outcome.read->lost_bytes, until - from)}, nullptr);
  if (outcome.no_data == SourceReader::NoData::unavailable) parts_.scanner.lost(g);
  if (outcome.read) parts_.ledger.ids().assign(probe, outcome.read->batch, outcome.read->window);
  if (outcome.read) return std::move(outcome.read->batch);
  if (outcome.no_data == SourceReader::NoData::hole) return port::Batch{stream, from, outcome.hole_end};
  return std::nullopt;
}

}  // namespace ph::agent

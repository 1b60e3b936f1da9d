#include "core/agent/event_packer.h"

#include <utility>

#include "codec/event/event_time.h"
#include "core/agent/multiline.h"
#include "core/filter/line_form.h"

namespace ph::agent {
namespace {

void append_unchanged(std::string& out, ByteView text) {
  out.append(text);
}

/// As line_of(), for a line of a container that has become several events, because a part came late.
filter::Filter::Outcome part_of_line(const DecodedLines::Line& line, const filter::Filter& filter, bool escaped) {
  const std::string all = std::string(line.earlier).append(line.text);
  filter::LineForm form;
  form.reset(all, {line.earlier.size(), all.size()});
  form.open = line.open;
  form.append(form.event.of(all), escaped ? append_escaped : append_unchanged);
  filter::Filter::Outcome outcome = filter.apply(form);
  if (!outcome.masked && !outcome.dropped_by) outcome.masked = std::move(form.line);
  return outcome;
}

}  // namespace

bool gets_escapes(ByteView event, bool multiline) {
  return multiline ? needs_escapes(event) : event.contains('\n');
}

filter::Filter::Outcome line_of(ByteView event, const filter::Filter* filter, bool escaped) {
  if (!escaped || !needs_escapes(event)) return filter ? filter->apply(event) : filter::Filter::Outcome{};
  auto outcome = filter ? filter->apply_escaped(event, append_escaped) : filter::Filter::Outcome{};
  if (!outcome.masked && !outcome.dropped_by) append_escaped(outcome.masked.emplace(), event);
  return outcome;
}

PackedEvents pack_events(const DecodedLines& decoded, const event::Block& head, const PackOptions& options) {
  RecordPacker packer(head, decoded.lines.empty() ? 0 : decoded.lines.back().source_end);
  uint64_t joined_events = 0, mask_overruns = 0;
  bool at_until = false, parts_before = false;
  const SourceFields marked = with_escapes(options.fields);
  for (const DecodedLines::Line& line : decoded.lines) {
    const uint64_t last = head.id.first + line.source_end;
    at_until = last > options.until;
    if (at_until || packer.full(options.bytes_max)) break;
    const bool escaped = gets_escapes(line.text, options.multiline);
    const filter::Filter::Outcome outcome = options.filter && (line.open || !line.earlier.empty())
                                                ? part_of_line(line, *options.filter, escaped)
                                                : line_of(line.text, options.filter, escaped);
    event::Record record{.time_ns = line.time_ns, .bytes = outcome.masked ? ByteView(*outcome.masked) : line.text};
    if (outcome.dropped_by) {
      record.kind = event::RecordKind::filtered;
      if (options.dropped_apart) packer.end_block();
    } else if (const auto own = event::time_of_member(record.bytes, options.time_key)) {
      record.time_ns = own;
    }
    packer.add(record, (escaped ? marked : options.fields)[line.stream], last,
               options.arrival ? options.arrival(packer.position()) : head.accepted_at);
    joined_events += options.multiline && escaped;
    mask_overruns += outcome.overrun;
    parts_before = line.parts_before;
  }
  PackedEvents out = std::move(packer).finish();
  out.joined_events = joined_events;
  out.mask_overruns = mask_overruns;
  out.at_until = at_until;
  out.parts_before = parts_before;
  return out;
}

}  // namespace ph::agent

#include "core/intake/block_gate.h"

#include <algorithm>
#include <map>
#include <utility>

#include "base/limits.h"
#include "base/utf8.h"
#include "codec/event/line_table.h"
#include "codec/event/otlp_hints.h"
#include "codec/event/retained_state.h"
#include "codec/event/source.h"
#include "codec/mqtt/properties.h"
#include "core/intake/record_filters.h"

namespace ph::intake {
namespace {

using filter::Filter;

std::vector<filter::Rule> without(std::vector<filter::Rule> rules, std::string filter::Rule::* pattern) {
  for (filter::Rule& rule : rules) (rule.*pattern).clear();
  std::erase(rules, filter::Rule{});
  return rules;
}

std::shared_ptr<const Filter> compiled(const std::vector<filter::Rule>& rules) {
  auto made = Filter::make(rules);
  PH_ASSERT(made.has_value(), "the settings have checked the filters");
  return std::move(*made);
}

/// Internal fields have no part of the event (codec/event/docs/event_details.md).
std::string masked_fields(const Filter& filter, ByteView fields) {
  std::string out;
  event::for_each_field(fields, [&](ByteView name, ByteView value) {
    event::put_field(out, name, name.starts_with('.') ? std::string(value) : masked_member(filter, "{", name, value));
  });
  return out;
}

/// Makes blocks of the consecutive lines of a block that are kept.
class KeptLines {
 public:
  KeptLines(const event::Block& block, std::vector<event::Block>& to)
      : block_(block), to_(to), first_(block.id.first), last_(first_) {}

  void add(ByteView text, uint64_t span, const event::Details& details) {
    if (table_.lines() == event::kResizedLinesMax || payload_.size() + text.size() >= limits::kBlockBytesMax)
      end_block();
    payload_.append(text).push_back('\n');
    table_.add(text.size() + 1, span, details);
    last_ += span;
  }

  void skip(uint64_t span) {
    end_block();
    first_ = last_ += span;
  }

  void end_block() {
    if (payload_.empty()) return;
    event::Block& out = to_.emplace_back(block_);
    out.id.first = std::exchange(first_, last_);
    out.id.last = last_;
    out.events = table_.lines();
    out.payload = Slice(std::exchange(payload_, {}));
    const bool needs_table = table_.has_details() || (!table_.positions_are_bytes() && !out.atomic());
    out.table = needs_table ? std::make_shared<const event::LineTable>(std::move(table_)) : nullptr;
    table_ = {};
  }

 private:
  const event::Block& block_;
  std::vector<event::Block>& to_;
  uint64_t first_, last_;
  std::string payload_;
  event::LineTable table_;
};

/// Calls visit(index, text, number of positions, details) for each line.
template <class Visit>
void for_each_line(const event::Block& block, const Visit& visit) {
  const event::LineTable* const table = block.table.get();
  ByteView rest = block.payload.view();
  for (size_t i = 0; !rest.empty(); ++i) {
    const size_t size = rest.find('\n');
    const uint64_t span = table            ? table->position(i + 1) - table->position(i)
                          : block.atomic() ? std::max<uint64_t>(block.id.last - block.id.first, 1)
                                           : size + 1;
    visit(i, rest.substr(0, size), span, table ? table->details(i) : event::Details{});
    rest.remove_prefix(size + 1);
  }
}

/// Returns a masked text if MQTT can carry it, and otherwise the replacement alone.
std::string valid(std::string text) {
  if (text.size() > UINT16_MAX || !is_utf8(text) || text.contains('\0')) text = filter::kReplacement;
  return text;
}

std::string valid_topic(std::string text) {
  if (text.empty() || text.find_first_of("+#") != std::string::npos) text = filter::kReplacement;
  return valid(std::move(text));
}

/// Returns the encoded properties of an MQTT message with masked texts and data.
std::string masked_properties(const Filter& filter, ByteView properties) {
  std::string out;
  mqtt::RawProperty property;
  for (ByteView rest = properties, before = rest; mqtt::next_property(rest, property); before = rest) {
    using enum mqtt::PropertyId;
    const ByteView encoded = before.substr(0, before.size() - rest.size());
    if (property.id == user_property) {
      mqtt::put_user_property(out, valid(filter.mask(property.first).masked.value_or(std::string(property.first))),
                              valid(masked_member(filter, "{", property.first, property.second)));
      continue;
    }
    // One byte of id, two of size, and the text (MQTT 5.0, 2.2.2.2).
    const bool is_text =
        property.id == content_type || property.id == response_topic || property.id == correlation_data;
    auto masked = is_text ? filter.mask(encoded.substr(3)).masked : std::nullopt;
    if (!masked) {
      out.append(encoded);
      continue;
    }
    if (property.id == response_topic) masked = valid_topic(std::move(*masked));
    if (property.id != correlation_data || masked->size() > UINT16_MAX) masked = valid(std::move(*masked));
    out.append({encoded[0], static_cast<char>(masked->size() >> 8), static_cast<char>(masked->size())}).append(*masked);
  }
  return out;
}

}  // namespace

std::string masked_source(const Filter& filter, ByteView source) {
  const event::Source parts = event::decode_source(source);
  const auto masked = [&filter](ByteView name, ByteView value) { return masked_member(filter, "{", name, value); };
  return event::encode_source({masked("file", parts.file), masked("peer", parts.peer), masked("user", parts.user),
                               masked("client_id", parts.client_id)});
}

void mask_context(const Filter& filter, event::Block& message) {
  message.properties = masked_properties(filter, message.properties);
  message.file = masked_source(filter, message.file);
  auto topic = filter.mask(message.topic).masked;
  if (!topic || *topic == message.topic) return;
  message.topic = valid_topic(std::move(*topic));
  message.stamp = {};
}

std::unique_ptr<BlockGate> BlockGate::make(std::vector<filter::Rule> rules, bool drops) {
  if (!drops) rules = without(without(std::move(rules), &filter::Rule::keep), &filter::Rule::drop);
  return rules.empty() ? nullptr : std::make_unique<BlockGate>(std::move(rules));
}

BlockGate::BlockGate(std::vector<filter::Rule> rules) : rules_(std::move(rules)), filter_(compiled(rules_)) {}

const Filter& BlockGate::filter_for(ByteView event, bool again) {
  const auto has_masked = [event](const filter::Rule& rule) {
    return !rule.mask.empty() && event.contains(rule.replace ? ByteView(*rule.replace) : filter::kReplacement);
  };
  if (!again || std::ranges::none_of(rules_, has_masked)) return *filter_;
  if (!without_keep_) without_keep_ = compiled(without(rules_, &filter::Rule::keep));
  return *without_keep_;
}

BlockGate::Passed BlockGate::pass(const event::Block& block, bool again) {
  if (auto offer = event::unwrap_value(block)) {  // a retained value has the payload of a message, but is no event
    const bool had_stamp = offer->message.stamp && offer->will == 0;
    Passed out = pass_message(std::move(offer->message), again);
    if (had_stamp) std::erase_if(out.blocks, [](const event::Block& message) { return !message.stamp; });
    for (event::Block& message : out.blocks)
      message =
          event::wrap_value({std::move(message), offer->second_hand, offer->returned, offer->will, offer->will_delay});
    out.counts.dropped = 0;
    return out;
  }
  if (block.gap) return {{block}, {}};
  if (block.kind == event::BlockKind::message) return pass_message(block, again);
  Passed out = pass_lines(block, again);
  const std::string source = masked_source(*filter_, block.file);
  for (event::Block& part : out.blocks) part.file = source;
  return out;
}

BlockGate::Passed BlockGate::pass_message(event::Block message, bool again) {
  Filter::Outcome outcome = filter_for(message.payload.view(), again).apply(message.payload.view());
  if (outcome.dropped_by) return {{}, {.dropped = 1}};
  if (outcome.masked) message.payload = Slice(std::move(*outcome.masked));
  mask_context(*filter_, message);
  return {{std::move(message)}, {.overruns = outcome.overrun ? 1U : 0U}};
}

BlockGate::Passed BlockGate::pass_lines(const event::Block& block, bool again) {
  Passed out;
  std::map<size_t, Filter::Outcome> changes;  // by line
  std::map<ByteView, std::string> fields;     // each set of the block, and its masked form
  bool fields_change = false;
  for_each_line(block, [&](size_t i, ByteView text, uint64_t, const event::Details& details) {
    const Filter& filter = filter_for(text, again);
    const bool is_record = !details.fields.empty() && !event::field_value(details.fields, event::kOtlpField).empty();
    Filter::Outcome outcome = block.piece || block.truncated ? filter_piece(block, filter)
                              : is_record                    ? filter_otlp_record(filter, text, details.fields)
                                                             : filter.apply(text);
    out.counts.dropped += outcome.dropped_by.has_value();
    out.counts.overruns += outcome.overrun;
    if (outcome.dropped_by || outcome.masked) changes.emplace_hint(changes.end(), i, std::move(outcome));
    if (details.fields.empty() || fields.contains(details.fields)) return;
    const std::string& masked = fields[details.fields] = masked_fields(filter, details.fields);
    fields_change = fields_change || masked != details.fields;
  });
  if (changes.empty() && !fields_change) return {{block}, out.counts};

  KeptLines kept(block, out.blocks);
  auto change = changes.begin();
  for_each_line(block, [&](size_t i, ByteView text, uint64_t span, const event::Details& details) {
    const Filter::Outcome* const outcome = change != changes.end() && change->first == i ? &change++->second : nullptr;
    if (outcome && outcome->dropped_by) return kept.skip(span);
    kept.add(outcome ? ByteView(*outcome->masked) : text, span, {details.time_ns, fields[details.fields]});
  });
  kept.end_block();
  return out;
}

/// A sender without masks cuts a long line behind "password=". The next piece alone would show no secret.
Filter::Outcome BlockGate::filter_piece(const event::Block& block, const Filter& filter) {
  const event::EventId& id = block.id;
  const auto previous = std::ranges::find_if(pieces_, [&id](const Piece& piece) {
    return piece.id.origin == id.origin && piece.id.stream == id.stream && piece.id.last == id.first;
  });
  std::string line = previous == pieces_.end() ? "" : previous->end;
  const size_t first = line.size();
  line.append(block.payload.view()).pop_back();
  // Only the last piece has a position for its newline.
  const bool open = !block.newline_added && (block.truncated || id.last - id.first != block.payload.size());
  if (open && block.piece) {
    if (pieces_.size() == kPiecesMax) pieces_.pop_front();
    pieces_.push_back({id, line.substr(line.size() - std::min(line.size(), Filter::kContextBytes))});
  }
  return filter.apply(line, first, line.size(), open);
}

}  // namespace ph::intake

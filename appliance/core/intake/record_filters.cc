#include "core/intake/record_filters.h"

#include <algorithm>

#include "base/json_text.h"
#include "codec/event/otlp_hints.h"
#include "core/intake/json_parts.h"

namespace ph::intake {
namespace {

using filter::append_unchanged;

/// `describe` gets the empty form of each line, and its fields.
void filter_forms(const filter::Filter& filter, Lines& lines, void (*describe)(filter::LineForm&, ByteView)) {
  LinesBuilder kept;
  kept.add(lines.filtered);
  filter::LineForm form;
  ByteView rest = lines.text.view();
  for (size_t i = 0; !rest.empty(); ++i) {
    const size_t size = rest.find('\n');
    const event::Details details = lines.table ? lines.table->details(i) : event::Details{};
    form.reset(rest.substr(0, size), {0, size});
    describe(form, details.fields);
    auto outcome = filter.apply(form);
    kept.add(filter::Filter::LineCounts{outcome.dropped_by ? 1U : 0U, outcome.overrun ? 1U : 0U});
    if (!outcome.dropped_by)
      kept.add(outcome.masked ? outcome.masked->append("\n") : rest.substr(0, size + 1), details);
    rest.remove_prefix(size + 1);
  }
  lines = kept.take(lines.category);
}

/// Adds the string values of compact JSON, and takes one of `types` for each scalar. Bytes are masked already.
void add_string_values(filter::LineForm& form, ByteView json, ByteView& types) {
  for (size_t at = 0, end = 0; (at = json.find_first_not_of("{}[],:", end)) != ByteView::npos;) {
    const auto string = json_string_size(json.substr(at));
    end = string ? at + *string : std::min(json.find_first_of("}],", at), json.size());
    if (json.substr(end).starts_with(':')) continue;
    const bool plain = types.empty() || types.front() == static_cast<char>(event::OtlpType::plain);
    if (string && plain) form.add_text(json.substr(at + 1, *string - 2), true);
    if (!types.empty()) types.remove_prefix(1);
  }
}

void describe_otlp_record(filter::LineForm& form, ByteView fields) {
  form.append(form.original, append_unchanged);
  Reader hints(event::field_value(fields, event::kOtlpField));
  ByteView of_record = event::read_otlp_hints(hints).types;
  ByteView of_scope = event::read_otlp_hints(hints).types;
  ByteView of_resource = event::read_otlp_hints(hints).types;
  constexpr ByteView kAttributes = R"("attributes":)", kScope = R"("scope":)";
  const auto in_scope = [&](ByteView member) {
    if (member.starts_with(kAttributes)) add_string_values(form, member, of_scope);
    return true;
  };
  // Another node can mark any line as a record. Its texts then end where it is no JSON.
  for_each_json_part(form.original, [&](ByteView member) {
    if (member.starts_with(R"("body":)") || member.starts_with(kAttributes)) add_string_values(form, member, of_record);
    if (member.starts_with(R"("resource":)")) add_string_values(form, member, of_resource);
    return !member.starts_with(kScope) || for_each_json_part(member.substr(kScope.size()), in_scope).has_value();
  });
}

bool ends_within_string(ByteView line) {
  for (size_t at = line.find('"'); at != ByteView::npos;) {
    const auto size = json_string_size(line.substr(at));
    if (!size) return true;
    at = line.find('"', at + *size);
  }
  return false;
}

}  // namespace

/// Space between two bare words stays, because it is text.
void describe_json_record(filter::LineForm& form, ByteView record) {
  constexpr ByteView kBlanks = " \t\r\n", kPunctuation = "{}[],:";
  form.reset(record, {0, record.size()});
  size_t copied = 0;
  for (size_t at = 0, end = 0; (at = record.find_first_of("\" \t\r\n", end)) != ByteView::npos;) {
    if (record[at] == '"') {
      end = at + json_string_size(record.substr(at)).value_or(record.size() - at);
      continue;
    }
    end = std::min(record.find_first_not_of(kBlanks, at), record.size());
    const bool inner = at > 0 && end < record.size();
    if (inner && !kPunctuation.contains(record[at - 1]) && !kPunctuation.contains(record[end])) continue;
    form.append(record.substr(copied, at - copied), append_unchanged);
    copied = end;
  }
  form.append(record.substr(copied), append_unchanged);
}

std::string masked_member(const filter::Filter& filter, ByteView opening, ByteView name, ByteView value) {
  if (value.empty()) return {};
  std::string alone = filter.mask(value).masked.value_or(std::string(value));
  std::string head(opening), tail;
  append_json_string(head, name);
  append_json_string(tail, alone);
  tail.append(static_cast<size_t>(std::ranges::count(opening, '{')), '}');
  const auto named = filter.mask(head.append(":").append(tail)).masked;
  return !named || named->ends_with(tail) ? alone : std::string(filter::kReplacement);
}

void filter_otlp_records(const filter::Filter& filter, Lines& lines) {
  if (filter.searches_texts())
    filter_forms(filter, lines, describe_otlp_record);
  else
    apply_filter(filter, lines);
}

filter::Filter::Outcome filter_otlp_record(const filter::Filter& filter, ByteView line, ByteView fields) {
  if (!filter.searches_texts() || !line.starts_with('{')) return filter.apply(line);
  filter::LineForm form;
  form.reset(line, {0, line.size()});
  describe_otlp_record(form, fields);
  return filter.apply(form);
}

void filter_bad_json(const filter::Filter& filter, Lines& lines) {
  filter_forms(filter, lines, [](filter::LineForm& form, ByteView) { describe_json_record(form, form.original); });
}

void mask_cut_strings(const filter::Filter& filter, Lines& lines) {
  if (lines.table) return;  // records of OTLP, which are whole
  std::string out;
  for (ByteView rest = lines.text.view(); !rest.empty();) {
    const ByteView line = rest.substr(0, rest.find('\n'));
    rest.remove_prefix(line.size() + 1);
    auto masked = ends_within_string(line) ? filter.mask(std::string(line) + '"').masked : std::nullopt;
    if (masked && masked->ends_with('"')) masked->pop_back();
    out.append(masked ? *masked : line).push_back('\n');
  }
  lines.text = Slice(std::move(out));
}

}  // namespace ph::intake

#include "service/admin/sample_events.h"

#include <algorithm>

#include "base/mask.h"
#include "codec/event/category_template.h"
#include "core/agent/event_packer.h"
#include "core/agent/multiline.h"
#include "core/agent/tree_rule.h"
#include "core/intake/syslog_lines.h"

namespace ph::admin {
namespace {

/// Returns the first syslog input that can make the category, or null. If lines can also enter in another way, the
/// sample must look like syslog, because a template such as "{host}" fits each category.
const settings::LineInput* syslog_input_of(const Explanation& sample) {
  const auto& inputs = sample.settings->inputs;
  const auto is_syslog = [](const auto& input) { return input.protocol == settings::InputProtocol::syslog; };
  const bool only_syslog = !sample.settings->agent && std::ranges::all_of(inputs, is_syslog);
  const std::vector<std::string_view> any_values(settings::kSyslogFields.size(), "*");
  for (const settings::LineInput& input : inputs) {
    const auto category = event::CategoryTemplate::parse(input.category, settings::kSyslogFields);
    if (!is_syslog(input) || !category) continue;
    const std::string mask = category->join(any_values);
    if (!mask_matches(mask, sample.category) && input.name != sample.category) continue;
    if (only_syslog || !mask.starts_with('*') || sample.line->starts_with('<')) return &input;
  }
  return nullptr;
}

SampleEvents read_as_syslog(const Explanation& sample, const settings::LineInput& input, const filter::Filter& filter) {
  SampleEvents out{"syslog of the input " + input.name, {}};
  intake::SyslogLines lines(input.format == settings::MessageFormat::json);
  intake::SyslogMessageState state;
  syslog::split_message(*sample.line, input.line_max.value_or(Bytes{}).value, [&](const syslog::Piece& piece) {
    const auto fields = piece.continued() ? std::nullopt : syslog::parse(piece.bytes());
    const auto line = lines.make({piece, fields, "192.0.2.1", sample.now}, &filter, state);
    out.events.push_back({std::string(line.text.substr(0, line.text.find('\n'))), line.dropped_by, line.masked});
  });
  return out;
}

settings::AgentCategory reading_of(const Explanation& sample) {
  const std::optional<settings::Agent>& agent = sample.settings->agent;
  if (!agent) return {};
  const auto found = std::ranges::find_if(agent->categories, [&](const settings::AgentCategory& each) {
    return std::ranges::any_of(each.match, [&](const auto& mask) { return mask_matches(mask, sample.category); });
  });
  settings::AgentCategory out = found == agent->categories.end() ? settings::AgentCategory{} : *found;
  if (const auto tree = agent::tree_of(agent->directories, sample.sample); tree && sample.kind == SampleKind::file) {
    if (out.format == agent::LogFormat::lines) out.format = agent::format_of_path(sample.sample);
    out.format = agent->directories[*tree].format.value_or(out.format);
    out.encoding = agent->directories[*tree].encoding.value_or(out.encoding);
  }
  return out;
}

SampleEvents read_as_lines(const Explanation& sample, const filter::Filter& filter) {
  const settings::AgentCategory reading = reading_of(sample);
  const std::string bytes = sample.line->ends_with('\n') ? *sample.line : *sample.line + "\n";
  // An argument cannot be UTF-16, so it stands for the decoded text.
  const auto encoding = reading.encoding == agent::Encoding::raw ? agent::Encoding::raw : agent::Encoding::utf8;
  const agent::SourceBytes source{.bytes = bytes,
                                  .encoding = encoding,
                                  .format = reading.format,
                                  .line_max = bytes.size(),
                                  .ends = true,
                                  .hurry = true};
  agent::DecodedLines decoded = agent::decode_lines(source);
  SampleEvents out;
  out.read_as = reading.format == agent::LogFormat::cri      ? "cri"
                : reading.format == agent::LogFormat::docker ? "docker"
                                                             : "lines";
  const bool joins = !reading.multiline_start.empty();
  if (joins) {
    const auto multiline = agent::Multiline::make(
        {reading.multiline_start, reading.multiline_lines, static_cast<size_t>(reading.multiline_bytes.value)});
    PH_ASSERT(multiline.has_value(), "the settings have checked the pattern");
    (*multiline)->join(decoded, source, true);
    out.read_as += ", multiline";
  }
  for (const agent::DecodedLines::Line& each : decoded.lines) {
    const std::string text(each.text);
    const bool escaped = agent::gets_escapes(text, joins);
    const filter::Filter::Outcome outcome = agent::line_of(text, &filter, escaped);
    const bool masked = outcome.masked != agent::line_of(text, nullptr, escaped).masked;
    out.events.push_back({outcome.masked.value_or(text), outcome.dropped_by, masked});
  }
  return out;
}

}  // namespace

SampleEvents sample_events(const Explanation& explanation, const settings::Route& route) {
  const auto filter = filter::Filter::make(route.filters);
  PH_ASSERT(filter.has_value(), "the settings have checked the filters");
  if (explanation.kind == SampleKind::topic) {
    const filter::Filter::Outcome outcome = (*filter)->apply(*explanation.line);
    return {"payload", {{outcome.masked.value_or(*explanation.line), outcome.dropped_by, outcome.masked.has_value()}}};
  }
  const auto* const input = explanation.kind == SampleKind::category ? syslog_input_of(explanation) : nullptr;
  return input ? read_as_syslog(explanation, *input, **filter) : read_as_lines(explanation, **filter);
}

}  // namespace ph::admin

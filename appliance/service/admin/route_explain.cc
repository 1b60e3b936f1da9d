#include "service/admin/route_explain.h"

#include <fmt/core.h>

#include <algorithm>
#include <boost/json.hpp>

#include "base/mask.h"
#include "codec/event/block.h"
#include "codec/mqtt/text.h"
#include "core/agent/base_filters.h"
#include "core/agent/source_name.h"
#include "core/agent/tree_rule.h"
#include "core/event_routes/route_table.h"
#include "core/intake/block_gate.h"
#include "core/settings/filters.h"
#include "core/settings/inputs.h"
#include "core/settings/spool_copies.h"
#include "service/admin/json_text.h"
#include "service/admin/sample_events.h"
#include "service/admin/text_table.h"

namespace ph::admin {
namespace {

namespace json = boost::json;

std::string_view kind_name(SampleKind kind) {
  return kind == SampleKind::file ? "file" : kind == SampleKind::topic ? "topic" : "category";
}

/// Below the agent's directory; nullopt: it lies elsewhere.
std::optional<std::string_view> below(const settings::Settings& s, std::string_view path) {
  if (!path.starts_with('/')) return path;
  if (!s.agent || s.agent->dir.empty() || !path.starts_with(s.agent->dir)) return std::nullopt;
  path.remove_prefix(s.agent->dir.size());
  if (!path.starts_with('/')) return std::nullopt;
  while (path.starts_with('/')) path.remove_prefix(1);
  return path;
}

/// Whether events of peers and of files wait in a log of the route, as the wiring decides it.
bool has_log(const settings::Settings& s, const settings::Route& r) {
  const bool files_only = r.to.size() == 1 && r.to[0].kind == settings::Target::Kind::files;
  return !r.topics.empty() || (!settings::input_addresses(s).empty() && !files_only);
}

std::string where(const settings::Settings& s, const settings::Route& r, SampleKind kind) {
  const std::string spool = s.node.data_dir + "/spool/" + r.name;
  if (kind == SampleKind::topic) return "one number a message, in the spool " + spool;
  std::string out;
  if (s.agent) out = "of this node's files: byte positions in each file, which waits where it is";
  if (settings::input_addresses(s).empty() || kind == SampleKind::file) return out;
  if (!out.empty()) out += "; ";
  return out +
         "of peers: " + (has_log(s, r) ? "one number a record, in the spool " + spool : "none, straight to files");
}

void explain_category(const settings::Settings& s, Explanation& out) {
  if (auto fault = event::category_fault(out.category); !fault.empty()) {
    out.refused = "no category can be called that: " + std::string(fault);
    return;
  }
  std::vector<route::Rule> rules;
  for (const auto& r : s.routes) rules.push_back({r.categories, r.topics});
  const route::RouteTable table(rules);
  const auto why = table.explain(out.category);
  if (why)
    out.routes.push_back({&s.routes[why->rule], std::string(why->mask)});
  else
    out.refused = "no pattern matches it, and there is no default route";
}

void explain_tree_file(const settings::Settings& s, const agent::Tree& tree,
                       const std::function<bool(std::string_view)>& exists, Explanation& out) {
  const std::string_view path = *agent::path_below(tree.dir, out.sample);
  const size_t slash = path.rfind('/');
  const std::string_view directory = path.substr(0, slash == path.npos ? 0 : slash), name = path.substr(slash + 1);
  const auto rule = agent::TreeRule::make(tree);
  if (const auto reason = agent::skip_reason(name); !reason.empty() || !rule) {
    out.refused = "never read: " + (rule ? std::string(reason) : rule.error().message);
    return;
  }
  const auto category = rule->category_of(directory, name, agent::source_name(directory, name, exists).original);
  if (!category) {
    out.refused = "not read: " + std::string(category.error());
    return;
  }
  out.category = *category;
  explain_category(s, out);
}

std::string rule_text(const filter::Rule& rule) {
  std::string out;
  for (const auto& [key, pattern] : {std::pair("keep ", &rule.keep), {"drop ", &rule.drop}, {"mask ", &rule.mask}})
    if (!pattern->empty()) out.append(out.empty() ? "" : ", ").append(key).append(*pattern);
  return out;
}

bool is_tailed(const Explanation& e) {
  const std::optional<settings::Agent>& agent = e.settings->agent;
  if (e.kind != SampleKind::file || !agent) return false;
  if (agent::tree_of(agent->directories, e.sample)) return true;
  const auto own = std::ranges::find_if(agent->categories, [&](const settings::AgentCategory& each) {
    return std::ranges::any_of(each.match, [&](const auto& mask) { return mask_matches(mask, e.category); });
  });
  return (own == agent->categories.end() ? agent->mode : own->mode.value_or(agent->mode)) == settings::AgentMode::tail;
}

/// Returns the route with all filters that apply to the sample.
settings::Route with_base_filters(settings::Route r, const Explanation& e) {
  const auto filters_of = [&e](std::string_view category) -> const std::vector<filter::Rule>* {
    Explanation base;
    base.category = category;
    explain_category(*e.settings, base);
    return base.routes.empty() ? nullptr : &base.routes.front().route->filters;
  };
  if (is_tailed(e)) r.filters = agent::with_base_filters(e.category, r.categories, filters_of);
  return r;
}

/// Returns which filters apply to the events that a link brings; empty if the sample cannot come that way.
std::string_view filters_of_peers(const settings::Route& r, const Explanation& e) {
  if (e.kind != SampleKind::category || r.filters.empty() || !settings::takes_peer_events(*e.settings, r)) return {};
  const auto only_masks = [](const filter::Rule& rule) { return rule.keep.empty() && rule.drop.empty(); };
  return settings::drops_all_events(*e.settings, r) || std::ranges::all_of(r.filters, only_masks) ? "all" : "masks";
}

/// Returns the sample as it is stored if another node has sent it; nullopt if it is dropped.
std::optional<std::string> line_of_peer(const settings::Route& r, const Explanation& e) {
  event::Block block{.payload = Slice(e.line->ends_with('\n') ? *e.line : *e.line + "\n")};
  block.id.last = block.payload.size();
  std::vector<event::Block> kept{block};
  if (const auto gate = intake::BlockGate::make(r.filters, settings::drops_all_events(*e.settings, r)))
    kept = gate->pass(block).blocks;
  std::string lines;
  for (const event::Block& part : kept) lines.append(part.payload.view());
  return lines.empty() ? std::nullopt : std::optional(lines.substr(0, lines.size() - 1));
}

std::string filter_lines(const settings::Route& own, const Explanation& e) {
  const settings::Route r = with_base_filters(own, e);
  std::string out;
  for (size_t i = 0; i < r.filters.size(); ++i)
    out += fmt::format("    filter {}: {}\n", i + 1, printable(rule_text(r.filters[i])));
  const std::string_view of_peers = filters_of_peers(r, e);
  if (!of_peers.empty())
    out += of_peers == "all" ? "    events of other nodes: all filters apply\n"
                             : "    events of other nodes: only the masks apply\n";
  if (!e.line) return out;
  const SampleEvents sample = sample_events(e, r);
  out += "    read as: " + sample.read_as + "\n";
  for (const auto& [line, dropped_by, masked] : sample.events) {
    if (dropped_by)
      out += fmt::format("    line: dropped by filter {}\n", *dropped_by + 1);
    else if (masked || line != *e.line)
      out += fmt::format("    line: {}: {}\n", masked ? "masked" : "unchanged by filters", printable(line));
    else
      out += "    line: unchanged\n";
  }
  if (!of_peers.empty()) {
    const auto line = line_of_peer(r, e);
    out += "    from another node: " +
           (!line            ? "dropped"
            : line == e.line ? "unchanged"
                             : "masked: " + printable(*line)) +
           "\n";
  }
  return out;
}

void add_filters(const settings::Route& own, const Explanation& e, json::object& to) {
  const settings::Route r = with_base_filters(own, e);
  json::array& rules = to["filters"].emplace_array();
  for (const filter::Rule& rule : r.filters) rules.emplace_back(rule_text(rule));
  const std::string_view of_peers = filters_of_peers(r, e);
  if (!of_peers.empty()) to["filters_of_peers"] = of_peers;
  if (!e.line) return;
  if (!of_peers.empty()) {
    const auto line = line_of_peer(r, e);
    to["line_of_peers"] = line ? json::value(*line) : json::value(nullptr);
  }
  const SampleEvents sample = sample_events(e, r);
  std::optional<std::string> kept;
  for (const SampleEvents::Event& each : sample.events)
    if (!each.dropped_by) (kept ? kept->append("\n") : kept.emplace()).append(each.line);
  const bool dropped = !kept && !sample.events.empty();
  to["dropped_by"] = dropped ? json::value(*sample.events[0].dropped_by + 1) : json::value(nullptr);
  to["line"] = kept ? json::value(*kept) : json::value(nullptr);
  to["read_as"] = sample.read_as;
}

void explain_file(const settings::Settings& s, const std::function<bool(std::string_view)>& exists, Explanation& out) {
  if (const auto index = s.agent ? agent::tree_of(s.agent->directories, out.sample) : std::nullopt)
    return explain_tree_file(s, s.agent->directories[*index], exists, out);
  if (s.agent && s.agent->dir.empty()) {
    out.refused = "it lies in no [[agent.directory]]";
    return;
  }
  const auto path = below(s, out.sample);
  if (!s.agent || !path || path->empty()) {
    out.refused = s.agent ? "it does not lie below agent.dir, " + s.agent->dir : "there is no [agent]";
    return;
  }
  const size_t first = path->find('/');
  const std::string_view directory = first == path->npos ? std::string_view() : path->substr(0, first);
  const std::string_view name = first == path->npos ? *path : path->substr(first + 1);
  if (name.find('/') != name.npos) {
    out.refused = "only files of agent.dir and of its directories are read, not deeper ones";
    return;
  }
  for (std::string_view part : {directory, name})
    if (auto reason = agent::skip_reason(part); !part.empty() && !reason.empty()) {
      out.refused = "never read: " + std::string(reason);
      return;
    }
  out.category = agent::source_name(directory, name, exists).category;
  explain_category(s, out);
}

void explain_topic(const settings::Settings& s, Explanation& out) {
  if (!mqtt::utf8_valid(out.sample) || out.sample.empty() || out.sample.find_first_of("+#") != out.sample.npos) {
    out.refused = "that is no topic that can be published to";
    return;
  }
  for (const auto& r : s.routes)
    for (const std::string& filter : r.topics)
      if (mqtt::matches(filter, out.sample)) {
        out.routes.push_back({&r, filter});
        break;
      }
  if (out.routes.empty())
    out.refused = "no route's topics match it: it stays in the broker; a message from a link is routed by its category";
}

std::vector<std::string> policies(const settings::Settings& s, const settings::Route& r, SampleKind kind) {
  std::vector<std::string> out;
  out.emplace_back(r.ack == settings::Ack::far ? "ack: when every target's far end has it"
                                               : "ack: when the next node, for MQTT this one, has it on disk");
  if (settings::may_copy_spool(s, r) && kind != SampleKind::file)
    out.push_back(fmt::format("copies: 2{}, so this node acknowledges when another core has it on disk, too",
                              r.spool.copies ? "" : " while sessions have replicas"));
  using settings::OnFull;
  if (r.spool.size_max) {
    std::string text = fmt::format("size_max: {} bytes a target; on_full: ", r.spool.size_max->value);
    if (r.spool.on_full == OnFull::block)
      text += kind == SampleKind::file ? "block, which for files is to wait where they are" : "block";
    else
      text += r.spool.on_full == OnFull::drop_oldest ? "drop_oldest" : "drop_newest";
    out.push_back(std::move(text));
  } else {
    out.emplace_back("size_max: no bound but the disk");
  }
  if (r.spool.expire_after)
    out.push_back(fmt::format("expire_after: {} s",
                              std::chrono::duration_cast<std::chrono::seconds>(*r.spool.expire_after).count()));
  return out;
}

std::vector<std::string> targets(const settings::Route& r) {
  std::vector<std::string> out;
  for (const auto& t : r.to) out.push_back(t.name());
  return out;
}

}  // namespace

SampleKind guess_kind(const settings::Settings& s, std::string_view sample) {
  if (sample.starts_with('/') && below(s, sample)) return SampleKind::file;
  if (s.agent && agent::tree_of(s.agent->directories, sample)) return SampleKind::file;
  return sample.find('/') == sample.npos ? SampleKind::category : SampleKind::topic;
}

Explanation explain(const settings::Settings& s, SampleKind kind, const std::string& sample,
                    const std::function<bool(std::string_view)>& exists) {
  Explanation out;
  out.settings = &s;
  out.kind = kind;
  out.sample = sample;
  if (kind == SampleKind::file) explain_file(s, exists, out);
  if (kind == SampleKind::topic) explain_topic(s, out);
  if (kind == SampleKind::category) {
    out.category = sample;
    explain_category(s, out);
  }
  for (const RouteWhy& why : out.routes) out.stream.push_back(where(s, *why.route, kind));
  return out;
}

std::string to_text(const Explanation& e) {
  std::string out = fmt::format("{} {}", kind_name(e.kind), printable(e.sample));
  if (e.kind == SampleKind::file && !e.category.empty()) out += fmt::format(": category {}", printable(e.category));
  out += "\n";
  if (!e.refused.empty()) return out + "  no route: " + printable(e.refused) + "\n";
  for (size_t i = 0; i < e.routes.size(); ++i) {
    const RouteWhy& why = e.routes[i];
    const char* what = e.kind == SampleKind::topic ? "filter" : "pattern";
    out +=
        fmt::format("  route {}, by {}\n", why.route->name,
                    why.mask.empty() ? "being the default route" : fmt::format("its {} {}", what, printable(why.mask)));
    if (e.kind == SampleKind::topic) out += fmt::format("    category: {}\n", printable(why.route->category));
    out += "    to:";
    for (const std::string& t : targets(*why.route)) out += " " + printable(t);
    out += "\n    stream: " + printable(e.stream[i]) + "\n";
    for (const std::string& p : policies(*e.settings, *why.route, e.kind)) out += "    " + p + "\n";
    out += filter_lines(*why.route, e);
  }
  return out;
}

std::string to_json(const Explanation& e) {
  json::array routes;
  for (size_t i = 0; i < e.routes.size(); ++i) {
    const settings::Route& r = *e.routes[i].route;
    const auto full = r.spool.on_full;
    routes.push_back(
        json::object{{"route", r.name},
                     {"mask", e.routes[i].mask},
                     {"default", e.routes[i].mask.empty()},
                     {"category", e.kind == SampleKind::topic ? r.category : e.category},
                     {"to", json::value_from(targets(r))},
                     {"stream", e.stream[i]},
                     {"ack", r.ack == settings::Ack::far ? "far" : "local"},
                     {"copies", settings::may_copy_spool(*e.settings, r) ? 2 : 1},
                     {"size_max_bytes", r.spool.size_max ? json::value(r.spool.size_max->value) : json::value(nullptr)},
                     {"on_full", full == settings::OnFull::block         ? "block"
                                 : full == settings::OnFull::drop_oldest ? "drop_oldest"
                                                                         : "drop_newest"},
                     {"expire_after_seconds",
                      r.spool.expire_after
                          ? json::value(std::chrono::duration_cast<std::chrono::seconds>(*r.spool.expire_after).count())
                          : json::value(nullptr)}});
    add_filters(r, e, routes.back().get_object());
  }
  return json_text(json::object{{"kind", kind_name(e.kind)},
                                {"sample", e.sample},
                                {"category", e.category},
                                {"refused", e.refused},
                                {"routes", std::move(routes)}});
}

}  // namespace ph::admin

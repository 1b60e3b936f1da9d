#include "service/consumers/request.h"

#include <fmt/core.h>

#include <boost/json.hpp>
#include <utility>

#include "base/join.h"
#include "core/settings/units.h"
#include "service/admin/access_api.h"
#include "service/admin/columns.h"
#include "service/admin/json_text.h"
#include "service/consumers/cluster_position.h"
#include "service/consumers/cluster_store.h"
#include "service/consumers/local_store.h"

namespace ph::consumers {
namespace {

/// Returns milliseconds of Unix time; 0 if the parameter is missing.
Result<uint64_t> time_in(const http::Query& query, std::string_view name, WallTime now) {
  const std::string* const text = query.find(name);
  if (!text) return 0;
  PH_ASSIGN(const WallTime time, parse_time_or_age(name, *text, now));
  return static_cast<uint64_t>(std::max<int64_t>(to_unix_ms(time), 1));
}

Result<> read_selection(const http::Query& query, WallTime now, Call& call) {
  for (const auto& [name, to] : {std::pair{"origin", &call.origin}, {"topic", &call.topic}, {"match", &call.pattern}}) {
    const std::string* const text = query.find(name);
    if (text && text->empty()) return fail(errors::bad_request, std::string(name) + " is empty");
    if (text) *to = *text;
  }
  PH_ASSIGN(call.event_since_ms, time_in(query, "event_since", now));
  PH_ASSIGN(call.event_until_ms, time_in(query, "event_until", now));
  const std::string fault = call.selection().fault();
  return fault.empty() ? Result<>() : fail(errors::bad_request, fault);
}

/// `at_stored_position`: retention moves that position over a loss, so the reader finds no gap there.
Result<> check_complete(const Batch& batch, bool at_stored_position) {
  constexpr std::string_view kRemedy = "; to accept the loss, run once without --fail-on-gap";
  if (!batch.gaps.empty()) return fail(errors::gap, gap_text(batch.gaps.front()).append(kRemedy));
  if (!batch.damaged.empty())
    return fail(errors::gap, fmt::format("gap: damaged chunks: {}{}", join_texts(batch.damaged), kRemedy));
  if (at_stored_position && batch.missed_bytes > 0)
    return fail(errors::gap, fmt::format("gap: retention has deleted {} bytes of unconfirmed events{}",
                                         batch.missed_bytes, kRemedy));
  if (!batch.absent.empty()) return fail(errors::absent, "absent members: " + join_texts(batch.absent));
  return {};
}

constexpr admin::Column<Gap> kGapColumns[] = {
    {"after", "string", "", PH_VALUE(row.after)},
    {"until", "string", "", PH_VALUE(row.until)},
    {"certain", "boolean", "", PH_VALUE(row.certain)},
    {"node", "optional string", "", PH_VALUE(admin::text_or_null(row.node))},
};

constexpr admin::Column<Batch> kBatchLossColumns[] = {
    {"missed_bytes", "optional integer", "", PH_VALUE_IF(row.missed_bytes > 0, row.missed_bytes)},
    {"gaps", "optional array", "", PH_NESTED(kGapColumns, row.gaps.empty() ? nullptr : &row.gaps)},
    {"damaged", "optional array", "", PH_VALUE_IF(!row.damaged.empty(), row.damaged)},
    {"absent", "optional string[]", "Members that have not stored their part, if there are any.",
     PH_VALUE_IF(!row.absent.empty(), row.absent)},
};

constexpr admin::Column<Batch> kConfirmedColumns[] = {
    {"position", "string", "Position of the consumer, which is on disk.", PH_VALUE(row.position)},
    {"", "object", "", PH_NESTED(kBatchLossColumns, row)},
};

}  // namespace

Result<WallTime> parse_time_or_age(std::string_view name, std::string_view text, WallTime now) {
  if (const auto time = admin::parse_rfc3339(text)) return *time;
  if (const auto ago = settings::parse_duration(text)) return now - std::chrono::floor<std::chrono::milliseconds>(*ago);
  return fail(errors::bad_request, std::string(name) + " is a time like 2026-11-30T09:00:00Z, or an age like 15m");
}

Result<bool> choice_in(const http::Query& query, const std::string& name, const std::string& yes, const std::string& no,
                       bool otherwise) {
  const std::string* const text = query.find(name);
  if (text && *text != yes && *text != no) return fail(errors::bad_request, name + " is " + yes + " or " + no);
  return text ? *text == yes : otherwise;
}

Result<Request> Request::of(const Context& context, const http::Exchange& exchange, const std::string& position) {
  PH_TRY(check_reader(exchange, exchange.parameter("category")));
  PH_ASSIGN(Request out, of_query(context, exchange, position));
  out.call.category = exchange.parameter("category");
  return out;
}

Result<Request> Request::of_query(const Context& context, const http::Exchange& exchange, const std::string& position) {
  const http::Query& query = exchange.query();
  const std::string* const after = query.find("after");
  Request out{{.owner = owner_of(exchange), .caller = exchange.caller().name, .position = after ? *after : position}};
  Call& asked = out.call;
  if (after && after->empty()) return fail(chunk::errors::bad_position, "this text is no position of a batch");
  const WallTime now = context.loop.wall_now();
  PH_ASSIGN(asked.since_ms, time_in(query, "since", now));
  PH_ASSIGN(asked.until_ms, time_in(query, "until", now));
  if (asked.until_ms > 0 && asked.since_ms > asked.until_ms)
    return fail(errors::bad_request, "since is later than until");
  PH_TRY(read_selection(query, now, asked));
  PH_ASSIGN(out.fail_on_gap, choice_in(query, "on_gap", "fail", "report"));
  PH_ASSIGN(out.cluster, choice_in(query, "cluster", "true", "false", is_cluster_position(asked.position)));
  out.cluster = out.cluster && context.peers != nullptr;
  return out;
}

Result<BatchSource> Request::read(const Context& context) const {
  PH_ASSIGN(const BatchSource source, cluster ? read_cluster(context, call) : read_locally(context, call));
  const bool partial = !cluster && context.peers != nullptr && !context.peers->nodes().empty();
  return BatchSource([source, partial, strict = fail_on_gap, stored = call.position.empty(),
                      begun = false](const BatchDone& done) mutable {
    source([partial, strict, stored, done, first = !std::exchange(begun, true)](Result<Batch> batch) {
      if (batch && first && partial)
        batch->notes.emplace_back(
            "these are the events of one member of a cluster; --cluster (cluster=true) reads all");
      const Result<> complete = batch && strict ? check_complete(*batch, first && stored) : Result<>();
      done(complete ? std::move(batch) : std::unexpected(complete.error()));
    });
  });
}

void Request::perform(const Context& context, Call::Kind kind, const BatchDone& done) const {
  Call own = call;
  own.kind = kind;
  cluster ? call_cluster(context, own, done) : call_locally(context, own, done);
}

http::Property cluster_parameter() {
  return {"cluster", "boolean", "true: on all members of the cluster. Default with the position of a cluster."};
}

std::vector<http::Property> selection_query(std::vector<http::Property> others) {
  others.insert(others.begin(),
                {{"since", "string", "Earliest time at which the node stored an event: RFC 3339, or an age like 15m."},
                 {"until", "string", "Latest such time."},
                 {"event_since", "string", "Earliest own time of an event, in the same forms."},
                 {"event_until", "string", "Latest own time."},
                 {"origin", "string", "Name or mask of a site, node, file, host, address, pod, container or client."},
                 {"topic", "string", "MQTT topic filter."},
                 {"match", "string", "Regular expression for a part of the event."},
                 cluster_parameter()});
  return others;
}

std::vector<http::Property> range_query(std::vector<http::Property> others) {
  others.insert(others.begin(),
                {{"after", "string", "Position of a batch; its events and earlier ones are left out."},
                 {"on_gap", "string", R"("report", the default, or "fail": stop where events are missing.)"}});
  return selection_query(std::move(others));
}

void add_losses(const Batch& batch, boost::json::object& to) {
  for (const auto& loss : row_json(kBatchLossColumns, batch)) to[loss.key()] = loss.value();
}

std::string confirmed_json(const Batch& batch) {
  return row_text(kConfirmedColumns, batch);
}

std::vector<http::Property> confirmed_fields() {
  return admin::listing(fields_of(kConfirmedColumns), {"position", "absent"});
}

std::string error_line(const Error& error) {
  return admin::json_text(boost::json::object{{"error", error.to_string()}, {"code", api_code_of(error)}}) + "\n";
}

std::string gap_text(const Gap& gap) {
  return fmt::format("gap: the events {}after {} up to {} {} deleted", gap.node.empty() ? "" : "of " + gap.node + " ",
                     gap.after, gap.until, gap.certain ? "were" : "may have been");
}

}  // namespace ph::consumers

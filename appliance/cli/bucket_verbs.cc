#include "cli/bucket_verbs.h"

#include <fmt/core.h>

#include <CLI/CLI.hpp>
#include <boost/json.hpp>

#include "base/counted.h"
#include "base/log.h"
#include "cli/bucket_store.h"
#include "cli/ssh.h"
#include "core/settings/filters.h"
#include "daemon/replay_node.h"
#include "host/bucket/consumer_record.h"
#include "service/admin/json_text.h"
#include "service/admin/list_text.h"
#include "service/consumers/envelope_payloads.h"
#include "service/consumers/replay_api.h"

namespace ph::cli {
namespace {

Result<std::unique_ptr<bucket::Session>> bucket_session(const EventsReadOptions& o) {
  PH_ASSIGN(const BucketSettings settings, bucket_settings(o));
  return bucket::Session::open(settings.upstream);
}

Result<std::string> bucket_consumers(const EventsReadOptions& o) {
  PH_ASSIGN(const auto session, bucket_session(o));
  PH_ASSIGN(const auto all, bucket::list_consumers(*session));
  boost::json::array rows;
  for (const bucket::ConsumerState& one : all)
    rows.push_back({{"category", one.category},
                    {"consumer", one.name},
                    {"leased", !one.lease.empty() && session->server_time() <= one.expires},
                    {"position", one.position}});
  return admin::json_text(boost::json::object{{"data", rows}});
}

Result<std::string> bucket_consumers_text(std::string_view document) {
  return admin::list_text(
      document, {{"category", "category"}, {"consumer", "consumer"}, {"leased", "leased"}, {"position", "position"}},
      "no consumers");
}

Result<std::unique_ptr<ReplayNode>> open_replay_node(const EventsReadOptions& o, const std::string& name,
                                                     const std::string& route) {
  if (o.since.empty() && o.after.empty())
    return fail(store_errors::invalid, "a replay needs a beginning: --since or --after");
  if (name == o.bucket) return fail(store_errors::invalid, "--to: this bucket has these events");
  PH_ASSIGN(const BucketSettings from, bucket_settings(o));
  const auto upstream = std::ranges::find(from.all.upstreams, name, &settings::Upstream::name);
  if (upstream == from.all.upstreams.end())
    return fail(store_errors::invalid, "--to: the configuration has no upstream " + name);
  std::optional<settings::Target> target;
  const std::vector<settings::Route>& routes = from.all.routes;
  size_t chosen = 0;
  for (size_t i = 0; i < routes.size(); ++i) {
    const settings::Route& one = routes[i];
    const auto found = std::ranges::find(one.to, name, &settings::Target::name);
    if (found == one.to.end() || (!route.empty() && one.name != route)) continue;
    if (target && *target != *found)
      return fail(store_errors::invalid, "the routes to " + name + " differ; choose one with --route");
    if (!target || settings::is_better_replay_route(routes, i, chosen, o.category)) chosen = i;
    target = *found;
  }
  if (!target && !route.empty()) return fail(store_errors::invalid, "no route " + route + " has the target " + name);
  log_configure(LogLevel::off, false);
  auto gate =
      target ? intake::BlockGate::make(routes[chosen].filters, settings::drops_all_events(from.all, routes[chosen]))
             : nullptr;
  return ReplayNode::open(from.all, *upstream, target.value_or(settings::Target{.text = name}), std::move(gate));
}

struct ReplayProgress {
  std::string position;
  uint64_t events = 0;
  uint64_t filtered = 0;
};

Result<> replay_batches(const EventsReadOptions& o, ReplayNode& node, LossReport& losses, ReplayProgress& delivered) {
  PH_ASSIGN(const auto store, open_bucket_store(o));
  PH_ASSIGN(const BucketSettings from, bucket_settings(o));
  ReplayProgress queued{o.after};
  uint64_t bytes = 0;
  bool last = false;
  Result<> outcome;
  const auto take = [&](const EventBatch& batch) {
    if (!outcome) return;
    losses.add(batch);
    if (o.fail_on_gap && (!batch.gaps.empty() || !batch.damaged.empty()))
      outcome = fail(store_errors::gap, "to accept the loss, run once without --fail-on-gap");
    else if (batch.events > 0)
      outcome =
          node.add(o.category, Slice(from.upstream.envelope ? consumers::envelope_payloads(batch.lines) : batch.lines));
    if (outcome) queued = {batch.position, queued.events + batch.events};
    bytes += batch.lines.size();
    last = batch.last;
  };
  while (outcome && !last) {
    for (bytes = 0; outcome && !last && bytes < consumers::kReplayBacklogMax;)
      if (const Result<> read = store->read({.after = queued.position, .one_batch = true}, take); !read) outcome = read;
    PH_TRY(node.drain());
    delivered = {queued.position, queued.events - node.filtered(), node.filtered()};
  }
  return outcome;
}

}  // namespace

void add_bucket_option(CLI::App& verb, EventsReadOptions& options) {
  if (over_ssh()) return;
  CLI::Option* const option =
      verb.add_option("--bucket", options.bucket, "use the bucket of this S3 upstream instead of a node")
          ->check([](const std::string& name) { return name.empty() ? "the name is empty" : ""; });
  for (const char* name : {"--url", "--cluster"})
    if (CLI::Option* const other = verb.get_option_no_throw(name)) option->excludes(other);
}

int print_bucket_consumers(const EventsReadOptions& o) {
  const auto document = bucket_consumers(o);
  if (!document) return report_store_error(o, nullptr, document.error());
  return print_document(o, *document, bucket_consumers_text);
}

int forget_bucket_consumer(const EventsReadOptions& o) {
  auto session = bucket_session(o);
  if (!session) return report_store_error(o, nullptr, session.error());
  const Result<> removed = bucket::ConsumerRecord(std::move(*session), o.category, o.consumer).forget();
  return removed ? print_done(o, "{}", "removed " + o.consumer) : report_store_error(o, nullptr, removed.error());
}

int replay_from_bucket(const EventsReadOptions& o, const std::string& target, const std::string& route) {
  const auto node = open_replay_node(o, target, route);
  if (!node) return report_store_error(o, nullptr, node.error());
  LossReport losses;
  ReplayProgress delivered;
  const Result<> outcome = replay_batches(o, **node, losses, delivered);
  std::string done = counted(delivered.events, "event") + " delivered to " + target;
  if (delivered.filtered > 0) done += ", " + std::to_string(delivered.filtered) + " dropped by filters";
  if (!outcome) {
    if (delivered.events > 0) fmt::print(stderr, "posthouse: {}; continue with --after {}\n", done, delivered.position);
    return report_store_error(o, nullptr, outcome.error());
  }
  boost::json::object document{{"position", delivered.position}, {"events", delivered.events}};
  if (delivered.filtered > 0) document["filtered"] = delivered.filtered;
  print_done(o, admin::json_text(document), done);
  return losses.exit_code();
}

}  // namespace ph::cli

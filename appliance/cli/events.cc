// The verbs of `posthouse events`, with which consumers take stored events out of a node (docs/consumers.md).
#include <fmt/core.h>

#include <CLI/CLI.hpp>
#include <boost/json.hpp>
#include <cerrno>
#include <cstdio>
#include <memory>

#include "cli/bucket_verbs.h"
#include "cli/cli.h"
#include "cli/events_node.h"
#include "cli/events_read.h"
#include "cli/events_search.h"
#include "cli/ssh.h"
#include "cli/verbs.h"
#include "codec/json/read.h"
#include "core/settings/units.h"
#include "service/admin/consumer_rows.h"
#include "service/admin/json_text.h"
#include "service/consumers/chunks_api.h"
#include "service/consumers/read_api.h"
#include "service/consumers/search_api.h"

namespace ph::cli {
namespace {

constexpr ErrorCode kChunkNotWritten{"cli.not_written"};

struct EventsVerbOptions : EventsReadOptions {
  std::string position, chunk, target, route;
  std::vector<std::string> categories;
  std::string found_max;
  size_t limit = 100;
};

Result<std::string> consumers_text(std::string_view document) {
  const boost::json::value parsed = parse_json(document);
  if (!parsed.is_object()) return fail(admin::errors::malformed, "the daemon's answer is not a JSON object");
  const std::string table = admin::consumers_table(parsed.get_object(), "data");
  return table.empty() ? "no consumers\n" : table;
}

int print_consumers(const EventsVerbOptions& o) {
  if (!o.bucket.empty()) return print_bucket_consumers(o);
  EventsClient client(o);
  const auto answer = client.send({.target = std::string(consumers::kConsumersPath)});
  return answer ? print_document(o, *answer, consumers_text) : client.code();
}

int print_chunks(const EventsVerbOptions& o) {
  EventsClient client(o);
  const auto list = read_list(list_target(events_target(o, "/chunks"), {}, o.limit), o.limit,
                              [&client](http::Request request) { return client.send(std::move(request)); });
  return list ? print_document(o, *list, consumers::chunks_text) : client.code();
}

int print_categories(const EventsVerbOptions& o) {
  EventsClient client(o);
  const auto list =
      client.send({.target = std::string(consumers::kEventsPath) + query_text({{"cluster", o.cluster ? "true" : ""}})});
  return list ? print_document(o, *list, consumers::categories_text) : client.code();
}

int delete_below_category(const EventsVerbOptions& o, const std::string& kind, const std::string& name) {
  EventsClient client(o);
  const auto answer = client.send({"DELETE", events_target(o, "/" + kind + "/" + http::percent_encode(name),
                                                           {{"cluster", o.cluster ? "true" : ""}})});
  return answer ? print_done(o, *answer, "removed " + name) : client.code();
}

int forget_consumer(const EventsVerbOptions& o) {
  return o.bucket.empty() ? delete_below_category(o, "consumers", o.consumer) : forget_bucket_consumer(o);
}

int print_chunk(const EventsVerbOptions& o) {
  EventsClient client(o);
  client.send({.target = events_target(o, "/chunks/" + http::percent_encode(o.chunk))},
              [](ByteView part) { std::fwrite(part.data(), 1, part.size(), stdout); });
  if (std::fflush(stdout) == 0 && std::ferror(stdout) == 0) return client.code();
  return report_error(kFailed, fail_errno(kChunkNotWritten, "standard output", errno).error());
}

int replay_events(const EventsVerbOptions& o) {
  if (!o.bucket.empty()) return replay_from_bucket(o, o.target, o.route);
  return replay_at_node(o, o.target, o.route);
}

CLI::Option* add_lease_duration(CLI::App& verb, const std::string& name, Duration& to, Duration min,
                                const std::string& help) {
  const auto take = [name, &to, min](const std::string& text) {
    to = text == "0" ? 0s : settings::parse_duration(text).value_or(-1s);
    if (to < min || to > consumers::kLeaseTimeMax)
      throw CLI::ValidationError(name, fmt::format("must be a duration from {}s to 24h", min / 1s));
  };
  return verb.add_option_function<std::string>(name, take, help);
}

CLI::Option* add_lease_id(CLI::App& verb, EventsVerbOptions& o, const std::string& help) {
  return verb.add_option("--lease", o.lease, help)->check([](const std::string& id) {
    return settings::is_consumer_name(id) ? "" : "the id has " + std::string(settings::kConsumerNameRule);
  });
}

void add_cluster_flag(CLI::App& verb, EventsVerbOptions& o) {
  verb.add_flag("--cluster", o.cluster, "on all members of the cluster, with one position");
}

void add_selection_options(CLI::App& verb, EventsVerbOptions& o) {
  // A variable of a script that is not set must not select everything.
  const auto add = [&verb](const char* name, std::string& to, const char* help) {
    verb.add_option(name, to, help)->check([](const std::string& text) { return text.empty() ? "it is empty" : ""; });
  };
  add("--origin", o.origin, "name or mask of a site, node, file, host, address, pod, container or MQTT client");
  add("--topic", o.topic, "MQTT topic filter, such as shop/+/door");
  add("--match", o.match, "regular expression for a part of the event");
  add("--event-since", o.event_since, "earliest own time of an event: 2026-11-30T09:00:00Z, or an age like 15m");
  add("--event-until", o.event_until, "latest own time");
  verb.add_option("--since", o.since, "earliest time of storing: 2026-11-30T09:00:00Z, or an age like 15m");
  verb.add_option("--until", o.until, "latest time of storing");
}

void add_range_options(CLI::App& verb, EventsVerbOptions& o) {
  add_selection_options(verb, o);
  verb.add_option("--after", o.after, "begin behind this position");
  verb.add_flag("--fail-on-gap", o.fail_on_gap, "stop where events are missing, instead of a warning");
  add_cluster_flag(verb, o);
}

void add_read_options(CLI::App& read, EventsVerbOptions& o) {
  // A variable of a script that is not set must not turn a consumer into a reader of everything.
  CLI::Option* const consumer =
      read.add_option("--consumer", o.consumer, "begin at the confirmed position of this consumer, which may be new")
          ->check([](const std::string& name) { return name.empty() ? "the name is empty" : ""; });
  add_lease_id(read, o, "unique id of a script's run, which keeps the lease until `events release`")->needs(consumer);
  add_lease_duration(read, "--lease-time", o.lease_time, consumers::kLeaseTimeMin,
                     "time for which a dead run keeps the lease; default: 10s, with --lease 5m")
      ->needs(consumer);
  add_lease_duration(read, "--wait", o.lease_wait, 0s, "take the lease, and wait so long for another run; default: 15s")
      ->each([&o](const std::string&) { o.waits_for_lease = true; })
      ->needs(consumer);
  read.add_flag("-f,--follow", o.follow, "wait for further events");
  add_range_options(read, o);
  read.add_flag("--context", o.context, "each event is a JSON object with its exact bytes, origin, topic and time");
  CLI::Option* const format =
      read.add_option("--format", o.format,
                      "batches: a line `POSITION COUNT` precedes each COUNT events; default with --consumer")
          ->check(CLI::IsMember({"lines", "batches"}))
          ->excludes("--json");
  if (over_ssh()) return;
  read.add_option("--exec", o.command, "run this shell command with each batch as input, and confirm if it succeeds")
      ->check([](const std::string& command) { return command.empty() ? "the command is empty" : ""; })
      ->needs(consumer)
      ->excludes(format);
}

void add_search_options(CLI::App& search, EventsVerbOptions& o) {
  search.add_option("CATEGORY", o.categories, "names or masks of categories; default: all");
  add_selection_options(search, o);
  search.add_flag("-f,--follow", o.follow, "wait for further events");
  search.add_option("--limit", o.found_max, "end after so many events")->type_name("UINT");
  add_cluster_flag(search, o);
}

int run_events_verb(const EventsVerbOptions& o, int (*run)(const EventsVerbOptions&)) {
  if (o.bucket.empty() || !o.needs_context()) return run(o);
  return report_error(kInvalid,
                      {store_errors::invalid, "a bucket has no context; it selects only by --since and --until"});
}

}  // namespace

void add_events_verbs(CLI::App& app, int& code) {
  CLI::App* const events = app.add_subcommand("events", "read the events that this node has stored");
  events->require_subcommand(1);
  events->footer(
      "Exit: 0 done; 1 failed, or a damaged chunk or an absent member was skipped; 2 invalid arguments; 3 a gap, with "
      "--fail-on-gap; 4 another run has the lease.");
  const auto o = std::make_shared<EventsVerbOptions>();
  const auto verb = [&](const std::string& name, const std::string& help, int (*run)(const EventsVerbOptions&)) {
    CLI::App* const out = events->add_subcommand(name, help);
    add_client_options(*out, *o);
    if (name != "consumers" && name != "categories" && name != "search")
      out->add_option("CATEGORY", o->category, "name of the category")->required();
    out->callback([o, run, &code] { code = run_events_verb(*o, run); });
    return out;
  };
  using Options = const EventsVerbOptions&;
  // NOLINTNEXTLINE(clang-analyzer-cplusplus.NewDeleteLeaks): a closure of CLI11 owns a copy of each callback.
  add_read_options(*verb("read", "print the events of a category", [](Options x) { return read_events(x); }), *o);
  add_search_options(*verb("search", "find events by origin, topic, time and text, in any categories",
                           [](Options x) { return search_events(x, x.categories, x.found_max); }),
                     *o);
  add_cluster_flag(*verb("categories", "list the categories of stored events", print_categories), *o);
  CLI::App* const confirm =
      verb("confirm", "advance the position of a consumer", [](Options x) { return confirm_events(x, x.position); });
  confirm->add_option("POSITION", o->position, "position of the last processed batch, or `end`")->required();
  verb("consumers", "list the named consumers, with their lag", print_consumers);
  CLI::App* const forget = verb("forget", "remove a consumer; retention no longer keeps its events", forget_consumer);
  CLI::App* const release =
      verb("release", "end the lease of a script's run", [](Options x) { return release_lease(x); });
  for (CLI::App* const sub : {confirm, forget, release}) {
    sub->add_option("--consumer", o->consumer, "name of the consumer")->required();
    add_cluster_flag(*sub, *o);
  }
  add_lease_id(*confirm, *o, "confirm only if this run still holds the lease");
  add_lease_id(*release, *o, "id of the run")->required();
  verb("chunks", "list the closed chunks of a category, oldest first", print_chunks)
      ->add_option("--limit", o->limit, "maximum number of rows")
      ->check(CLI::Range(1, 100'000'000))
      ->capture_default_str();
  for (CLI::App* const sub :
       {verb("download", "print a closed chunk as it is on the disk", print_chunk),
        verb("delete", "delete a closed chunk", [](Options x) { return delete_below_category(x, "chunks", x.chunk); })})
    sub->add_option("CHUNK", o->chunk, "name of the chunk")->required();
  CLI::App* const replay = verb("replay", "send stored events to a target again", replay_events);
  add_range_options(*replay, *o);
  replay->add_option("--to", o->target, "an upstream of a route, or mqtt:TEMPLATE")->required();
  replay->add_option("--route", o->route, "the route, if several have this target");
  for (const char* name : {"read", "confirm", "consumers", "forget", "release", "replay"})
    add_bucket_option(*events->get_subcommand(name), *o);
}

}  // namespace ph::cli

#include "service/consumers/replay_api.h"

#include <algorithm>
#include <boost/json.hpp>
#include <utility>

#include "base/coding.h"
#include "base/log.h"
#include "base/stored_records.h"
#include "codec/event/replayed.h"
#include "service/admin/json_text.h"
#include "service/consumers/read_api.h"
#include "service/consumers/replay_blocks.h"
#include "service/consumers/request.h"

namespace ph::consumers {
namespace {

constexpr size_t kBlockFrameMax = 512;  // bytes around a block in its record

std::string replayed_key(const spool::SegmentLog& log) {
  return stored::prefix("replayed_count") + log.name();
}

/// Returns the id before the first event.
event::EventId id_of_replay(const Context& context, const ReplayTarget& target) {
  const uint64_t first = target.target.starts_with("mqtt:") ? event::kFirstReplayedPosition : 0;
  return {context.node, StreamId{context.loop.random().next()}, first, first};
}

class Replay : public std::enable_shared_from_this<Replay> {
 public:
  using Done = std::function<void(Result<Piece>)>;

  Replay(const Context& context, ReplayQueues queues, std::shared_ptr<bool> writing, ReplayTarget target,
         BatchSource source)
      : context_(context),
        queues_(std::move(queues)),
        writing_(std::move(writing)),
        target_(std::move(target)),
        source_(std::move(source)),
        blocks_(target_.category, id_of_replay(context, target_)) {}

  void next(Done done) {
    auto go_on = [self = shared_from_this(), done = std::move(done)](Result<Batch> batch) {
      if (const Result<> begun = self->append(std::move(batch), done); !begun) done(self->failure(begun.error()));
    };
    if (held_) return context_.loop.post([go_on, batch = *std::exchange(held_, {})] { go_on(batch); });
    source_(go_on);
  }

 private:
  Result<> append(Result<Batch> batch, const Done& done) {
    if (!batch) return std::unexpected(std::move(batch).error());
    PH_ASSIGN(const ReplayQueue queue, queues_.queue_of(target_));
    spool::SegmentLog* const log = queue.log;
    if (!log) ++context_.consumers.counters().replay_waits;
    if (!log || *writing_) {
      held_ = std::move(*batch);
      done(piece("\n", Piece::Then::wait));
      return {};
    }
    const uint64_t filtered_before = filtered_;
    PH_ASSIGN(const std::vector<event::Block> blocks, blocks_of(std::exchange(batch->lines, {}), queue.gate));
    batch->events -= std::min(batch->events, filtered_ - filtered_before);
    PH_ASSIGN(const uint64_t before, events_replayed(context_.store, *log));
    std::string total;
    put_varint(total, before + batch->events);
    port::WriteBatch entries;
    entries.put(replayed_key(*log), std::move(total));
    *writing_ = true;
    const WallTime now = context_.loop.wall_now();  // the age in the queue begins now
    for (const event::Block& block : blocks) log->append(Slice(event::encode(block)), block.events, now);
    queues_.committer.request({log}, std::move(entries),
                              [self = shared_from_this(), done, read = std::move(*batch)](const Result<>& outcome) {
                                *self->writing_ = false;
                                done(outcome ? self->progress(read) : self->failure(outcome.error()));
                              });
    return {};
  }

  Result<std::vector<event::Block>> blocks_of(ByteView records, intake::BlockGate* gate) {
    const settings::Files* const files = context_.files_in_use();
    const bool envelopes = files && settings::options_of(*files, target_.category).envelope;
    PH_ASSIGN(std::vector<event::Block> made, blocks_.make(records, envelopes, context_.loop.wall_now()));
    std::vector<event::Block> out;
    for (event::Block& block : made) {
      intake::BlockGate::Passed passed =
          gate ? gate->pass_again(block) : intake::BlockGate::Passed{{std::move(block)}, {}};
      filtered_ += passed.counts.dropped;
      for (event::Block& part : passed.blocks) {
        std::string header;
        event::encode_header(part, header);
        if (header.size() + part.payload.size() > limits::kRecordMax - kBlockFrameMax)
          return fail(errors::conflict, "an event is too long for a record");
        out.push_back(std::move(part));
      }
    }
    return out;
  }

  Piece progress(const Batch& batch) {
    events_ += batch.events;
    context_.consumers.counters().replayed_events += batch.events;
    boost::json::object line{{"position", batch.position}, {"events", events_}};
    if (filtered_ > 0) line["filtered"] = filtered_;
    add_losses(batch, line);
    if (!batch.notes.empty()) line["notes"] = boost::json::value_from(batch.notes);
    if (batch.at_end)
      log_info("events_replayed", {{"category", target_.category}, {"target", target_.target}, {"events", events_}});
    return piece(admin::json_text(line) + "\n", batch.at_end ? Piece::Then::end : Piece::Then::more);
  }

  Result<Piece> failure(const Error& error) {
    if (!begun_) return std::unexpected(error);
    return piece(error_line(error), Piece::Then::abort);
  }

  Piece piece(std::string line, Piece::Then then) {
    Piece out{.prefix = std::move(line), .then = then};
    if (!std::exchange(begun_, true)) out.head = {.fields = {{"Content-Type", "application/x-ndjson"}}};
    return out;
  }

  const Context& context_;
  const ReplayQueues queues_;
  const std::shared_ptr<bool> writing_;  // of all replays: the stored total is not current
  const ReplayTarget target_;
  const BatchSource source_;
  ReplayBlocks blocks_;
  std::optional<Batch> held_;  // for which the log had no room
  uint64_t events_ = 0;
  uint64_t filtered_ = 0;
  bool begun_ = false;
};

Result<> begin_replay(const Context& context, Streams& streams, const ReplayQueues& queues,
                      const std::shared_ptr<bool>& writing, const http::ExchangePtr& exchange) {
  PH_ASSIGN(Request request, Request::of(context, *exchange));
  request.call.batch_bytes = kBatchBytesMax;
  request.call.form = chunk::EventForm::replay;
  const http::Query& query = exchange->query();
  if (!query.find("to")) return fail(errors::bad_request, "a replay needs a target");
  if (!query.find("since") && !query.find("event_since") && !query.find("after"))
    return fail(errors::bad_request, "a replay needs a beginning: since or after");
  ReplayTarget target{request.call.category, query.find("route") ? *query.find("route") : "", *query.find("to")};
  PH_TRY(queues.queue_of(target));
  PH_TRY(streams.check_room(*exchange));
  PH_ASSIGN(BatchSource source, request.read(context));
  const auto replay = std::make_shared<Replay>(context, queues, writing, std::move(target), std::move(source));
  streams.begin(exchange, [replay](Replay::Done done) { replay->next(std::move(done)); });
  return {};
}

}  // namespace

Result<uint64_t> events_replayed(port::KeyedStore& store, const spool::SegmentLog& log) {
  PH_ASSIGN(const auto value, store.get(replayed_key(log)));
  return value ? Reader(*value).varint() : 0;
}

void add_replay_route(http::Router& router, const Context& context, Streams& streams, const ReplayQueues& queues) {
  const auto writing = std::make_shared<bool>(false);
  router.add({.method = "POST",
              .path = std::string(kEventsPath) + "/{category}/replay",
              .role = http::Role::administrator,
              .handler = refusing([&context, &streams, queues, writing](const http::ExchangePtr& exchange) {
                return begin_replay(context, streams, queues, writing, exchange);
              }),
              .help = {.summary = "Sends stored events to a target again, and reports the progress as JSON lines.",
                       .query = range_query({{"to", "string", "A target of a route, as the status has it."},
                                             {"route", "string", "The route, if several have this target."}}),
                       .shape = http::Shape::text,
                       .media = "application/x-ndjson"},
              .direct_only = true});
}

}  // namespace ph::consumers

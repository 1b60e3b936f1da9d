#include "service/consumers/read_api.h"

#include <boost/json.hpp>
#include <utility>

#include "base/log.h"
#include "service/admin/json_text.h"
#include "service/admin/query_number.h"

namespace ph::consumers {
namespace {

struct ReadOptions {
  std::string consumer;  // empty: none
  bool framed = false;
  size_t batch_bytes = 0;
  uint64_t batches = 0;
};

/// The producer of one response.
class Reading : public std::enable_shared_from_this<Reading> {
 public:
  using Done = std::function<void(Result<Piece>)>;

  Reading(const Context& context, const http::Exchange& exchange, const chunk::CategoryPlace& place,
          const chunk::ReadRange& range, ReadOptions options)
      : context_(context),
        caller_(exchange.caller().name),
        directory_(place.directory),
        category_(place.category),
        options_(std::move(options)),
        follow_(range.follow),
        new_consumer_(!options_.consumer.empty() && !context.consumers.find(category_, options_.consumer)),
        reader_(std::make_shared<chunk::ChunkReader>(place, range)),
        sent_until_(range.after),
        sent_at_(context.loop.now()),
        stored_(options_.consumer.empty()) {}

  /// The named consumer is on disk, so retention keeps its events also after a crash.
  void stored() {
    stored_ = true;
    if (waiting_) next(std::exchange(waiting_, nullptr));
  }

  void next(Done done) {
    if (!stored_) {
      waiting_ = std::move(done);
      return;
    }
    context_.run<chunk::LineBatch>(
        caller_, [reader = reader_, bytes = options_.batch_bytes] { return reader->next(bytes); },
        [self = shared_from_this(), done = std::move(done)](Result<chunk::LineBatch> batch) {
          if (!self->in_place())
            batch = fail(errors::conflict, "a reload has changed the directory or mode of the category");
          done(batch ? self->piece_of(std::move(*batch)) : self->failure(batch.error()));
        });
  }

 private:
  /// Returns false if new events go to other files, for which a follower would wait in vain.
  bool in_place() const {
    const settings::Files* const in_use = context_.files_in_use();
    return in_use && in_use->dir == directory_ &&
           settings::options_of(*in_use, category_).mode == settings::FileMode::chunks;
  }

  Piece piece_of(chunk::LineBatch batch) {
    Piece out{.then = !batch.at_end ? Piece::Then::more : follow_ ? Piece::Then::wait : Piece::Then::end};
    const bool first = !std::exchange(begun_, true);
    if (first) out.head = {.fields = {{"Content-Type", options_.framed ? "application/octet-stream" : "text/plain"}}};
    for (const std::string& file : batch.damaged) log_error("chunk_damaged", {{"category", category_}, {"file", file}});
    context_.consumers.counters().damaged_chunks += batch.damaged.size();
    context_.consumers.counters().read_events += batch.events;
    if (batch.end != std::exchange(sent_until_, batch.end) || batch.events > 0) {
      if (options_.framed) out.prefix = head_line(batch);
      if (batch.events > 0 && ++batches_ == options_.batches) out.then = Piece::Then::end;
      out.bytes = std::move(batch.lines);
    } else if (options_.framed && context_.loop.now() - sent_at_ >= kSilenceMax) {
      out.prefix = "\n";
    }
    if (first && options_.framed) out.prefix.insert(0, notes(batch));
    if (!out.prefix.empty()) sent_at_ = context_.loop.now();
    return out;
  }

  /// Returns the lines that reveal a mistyped name.
  std::string notes(const chunk::LineBatch& first) const {
    std::string out;
    const auto add = [&out](const std::string& text) {
      out += admin::json_text(boost::json::object{{"note", text}}) + "\n";
    };
    if (first.at_end && first.end == chunk::Position{}) add("the category " + category_ + " has no stored events");
    if (new_consumer_) add("the consumer " + options_.consumer + " is new; retention keeps its events from now on");
    return out;
  }

  std::string head_line(const chunk::LineBatch& batch) const {
    boost::json::object out{{"position", chunk::PositionText(context_.node, category_).write(batch.end)},
                            {"events", batch.events},
                            {"bytes", batch.lines.size()}};
    if (const auto& last = reader_->last()) out["end"] = chunk::PositionText(context_.node, category_).write(*last);
    const chunk::Consumer* const named = context_.consumers.find(category_, options_.consumer);
    if (named && named->recently_missed_bytes > 0) out["missed_bytes"] = named->recently_missed_bytes;
    if (!batch.damaged.empty()) out["damaged"] = boost::json::value_from(batch.damaged);
    return admin::json_text(out) + "\n";
  }

  Result<Piece> failure(const Error& error) const {
    if (!begun_ || !options_.framed) return std::unexpected(error);
    return Piece{.prefix = admin::json_text(boost::json::object{{"error", error.to_string()}}) + "\n",
                 .then = Piece::Then::abort};
  }

  const Context& context_;
  const std::string caller_;
  const std::string directory_;
  const std::string category_;
  const ReadOptions options_;
  const bool follow_;
  const bool new_consumer_;
  const std::shared_ptr<chunk::ChunkReader> reader_;  // used only by one job at a time
  chunk::Position sent_until_;
  Instant sent_at_;
  uint64_t batches_ = 0;
  bool begun_ = false;
  bool stored_;
  Done waiting_;
};

/// Returns whether the parameter has the value `yes`; `otherwise` if it is missing.
Result<bool> choice_in(const http::Query& query, const std::string& name, const std::string& yes, const std::string& no,
                       bool otherwise) {
  const std::string* const text = query.find(name);
  if (text && *text != yes && *text != no) return fail(errors::bad_request, name + " is " + yes + " or " + no);
  return text ? *text == yes : otherwise;
}

Result<ReadOptions> read_options(const http::Query& query) {
  ReadOptions out;
  const std::string* const consumer = query.find("consumer");
  if (consumer && consumer->empty()) return fail(errors::bad_request, "the name of the consumer is empty");
  if (consumer && (query.find("since") || query.find("until")))
    return fail(errors::bad_request, "a named consumer reads from its position, so it takes neither since nor until");
  if (consumer) out.consumer = *consumer;
  PH_ASSIGN(out.framed, choice_in(query, "format", "batches", "lines", consumer != nullptr));
  const auto bytes = admin::query_number(query, "batch_bytes", kBatchBytesDefault, 4096, kBatchBytesMax);
  const auto batches = admin::query_number(query, "batches", UINT64_MAX, 1, UINT64_MAX);
  if (!bytes) return fail(errors::bad_request, "batch_bytes is a number from 4096 to 1048576");
  if (!batches) return fail(errors::bad_request, "batches is a positive number");
  out.batch_bytes = *bytes;
  out.batches = *batches;
  return out;
}

Result<> begin_read(const Context& context, Streams& streams, const http::ExchangePtr& exchange) {
  PH_ASSIGN(const chunk::CategoryPlace place, context.place_of(*exchange));
  PH_ASSIGN(chunk::ReadRange range, context.range_of(*exchange, place.category));
  PH_ASSIGN(range.follow, choice_in(exchange->query(), "follow", "true", "false", false));
  if (range.follow && range.until) return fail(errors::bad_request, "follow and until exclude each other");
  PH_ASSIGN(const ReadOptions options, read_options(exchange->query()));
  PH_TRY(streams.check_room(*exchange));
  const chunk::Consumer* const known = context.consumers.find(place.category, options.consumer);
  if (known && !exchange->query().find("after")) range.after = known->position;
  const auto reading = std::make_shared<Reading>(context, *exchange, place, range, options);
  if (!options.consumer.empty())
    PH_TRY(context.consumers.open({place.category, options.consumer, owner_of(*exchange)},
                                  [weak = std::weak_ptr(reading)] {
                                    if (const auto waiting = weak.lock()) waiting->stored();
                                  }));
  streams.begin(exchange, [reading](Reading::Done done) { reading->next(std::move(done)); });
  return {};
}

}  // namespace

void add_read_route(http::Router& router, const Context& context, Streams& streams) {
  router.add(
      {"GET",
       std::string(kEventsPath) + "/{category}",
       http::Role::consumer,
       refusing([&context, &streams](const http::ExchangePtr& e) { return begin_read(context, streams, e); }),
       {.summary = "Sends the stored events of a category. Reading advances no position.",
        .query = range_query(
            {{"consumer", "string", "Begin at the position of this consumer. A new one begins at the oldest chunk."},
             {"follow", "boolean", "true: wait for further events."},
             {"format", "string", R"("lines", or "batches" with positions. Default: "batches" for a consumer.)"},
             {"batch_bytes", "integer", "Size of a batch, 4096 to 1048576. Default: 262144."},
             {"batches", "integer", "End after so many batches with events."}}),
        .shape = http::Shape::text}});
}

}  // namespace ph::consumers

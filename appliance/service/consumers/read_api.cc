#include "service/consumers/read_api.h"

#include <boost/json.hpp>
#include <utility>

#include "core/settings/units.h"
#include "service/admin/json_text.h"
#include "service/admin/query_number.h"
#include "service/consumers/request.h"

namespace ph::consumers {
namespace {

struct ReadOptions {
  bool framed = false;
  bool follow = false;
  uint64_t batches = 0;
  bool with_context = false;
};

/// The producer of one response.
class Reading : public std::enable_shared_from_this<Reading> {
 public:
  Reading(const Context& context, BatchSource source, const ReadOptions& options)
      : context_(context), source_(std::move(source)), options_(options), sent_at_(context.loop.now()) {}

  void next(const std::function<void(Result<Piece>)>& done) {
    source_([self = shared_from_this(), done](Result<Batch> batch) {
      done(batch ? self->piece_of(std::move(*batch)) : self->failure(batch.error()));
    });
  }

 private:
  Piece piece_of(Batch batch) {
    Piece out{.then = !batch.at_end ? Piece::Then::more : options_.follow ? Piece::Then::wait : Piece::Then::end};
    const bool first = !std::exchange(begun_, true);
    if (first) out.head = head_of(batch);
    context_.consumers.counters().read_events += batch.events;
    if (batch.events > 0 && ++batches_ == options_.batches) out.then = Piece::Then::end;
    if (options_.framed) out.prefix = control_lines(batch, first);
    // Bare lines have no other way to show that they lack a member.
    partial_ = partial_ || !batch.absent.empty();
    if (partial_ && !options_.framed && out.then == Piece::Then::end) out.then = Piece::Then::abort;
    out.bytes = std::move(batch.lines);
    if (!out.prefix.empty()) sent_at_ = context_.loop.now();
    return out;
  }

  http::Response head_of(const Batch& first) const {
    if (options_.framed) return {.fields = {{"Content-Type", "application/octet-stream"}}};
    http::Response out{.fields = {{"Content-Type", "text/plain"}}};
    boost::json::object losses;
    add_losses(first, losses);
    if (!losses.empty()) out.fields.add("Posthouse-Missing", admin::json_text(losses));
    if (!first.notes.empty()) out.fields.add("Posthouse-Notes", admin::json_text(boost::json::value_from(first.notes)));
    return out;
  }

  std::string control_lines(const Batch& batch, bool first) const {
    std::string out;
    for (const std::string& note : batch.notes) out += admin::json_text(boost::json::object{{"note", note}}) + "\n";
    const bool lacks = !batch.gaps.empty() || !batch.absent.empty() || (first && batch.missed_bytes > 0);
    if (!batch.moved && batch.events == 0 && !lacks)
      return context_.loop.now() - sent_at_ >= kSilenceMax ? out + "\n" : out;
    boost::json::object head{{"position", batch.position}, {"events", batch.events}, {"bytes", batch.lines.size()}};
    if (options_.with_context) head["context"] = true;
    if (!batch.end.empty()) head["end"] = batch.end;
    add_losses(batch, head);
    return out + admin::json_text(head) + "\n";
  }

  Result<Piece> failure(const Error& error) const {
    if (!begun_ || !options_.framed) return std::unexpected(error);
    return Piece{.prefix = error_line(error), .then = Piece::Then::abort};
  }

  const Context& context_;
  const BatchSource source_;
  const ReadOptions options_;
  Instant sent_at_;
  uint64_t batches_ = 0;
  bool begun_ = false;
  bool partial_ = false;
};

/// Reads the parameters `consumer`, `lease`, `lease_time` and `waited_ms`.
Result<> read_consumer(const http::Query& query, Call& call) {
  const std::string* const consumer = query.find("consumer");
  const std::string* const lease = query.find("lease");
  const std::string* const time = query.find("lease_time");
  if ((lease && !consumer) || (time && !lease))
    return fail(errors::bad_request, "lease_time needs lease, and lease needs consumer");
  if (!consumer) return {};
  if (consumer->empty()) return fail(errors::bad_request, "the name of the consumer is empty");
  if (query.find("since") || query.find("until"))
    return fail(errors::bad_request, "a named consumer reads from its position, so it takes neither since nor until");
  if (!call.selection().empty())
    return fail(errors::bad_request, "a named consumer confirms all events before its position, so it cannot select");
  call.consumer = *consumer;
  call.lease = lease ? *lease : "";
  call.lease_of_read = lease == nullptr;
  call.lease_ms = lease ? 0 : kReadLeaseMs;
  if (lease && !settings::is_consumer_name(*lease))
    return fail(errors::bad_request, "the id of a lease has " + std::string(settings::kConsumerNameRule));
  const auto waited = admin::query_number(query, "waited_ms", 0, 0, UINT32_MAX);
  if (!waited) return fail(errors::bad_request, "waited_ms is a number");
  call.waited_ms = static_cast<uint32_t>(*waited);
  if (!time) return {};
  const auto duration = settings::parse_duration(*time);
  if (!duration || *duration < kLeaseTimeMin || *duration > kLeaseTimeMax)
    return fail(errors::bad_request, "lease_time is a duration from 1s to 24h");
  call.lease_ms = static_cast<uint32_t>(*duration / 1ms);
  return {};
}

Result<> begin_read(const Context& context, Streams& streams, const http::ExchangePtr& exchange) {
  const http::Query& query = exchange->query();
  PH_ASSIGN(Request request, Request::of(context, *exchange));
  Call& call = request.call;
  PH_ASSIGN(call.follow, choice_in(query, "follow", "true", "false"));
  if (call.follow && call.until_ms > 0) return fail(errors::bad_request, "follow and until exclude each other");
  PH_TRY(read_consumer(query, call));
  PH_ASSIGN(const bool framed, choice_in(query, "format", "batches", "lines", !call.consumer.empty()));
  PH_ASSIGN(const bool with_context, choice_in(query, "context", "true", "false"));
  if (with_context) call.form = chunk::EventForm::json;
  const auto bytes = admin::query_number(query, "batch_bytes", kBatchBytesDefault, 4096, kBatchBytesMax);
  const auto batches = admin::query_number(query, "batches", UINT64_MAX, 1, UINT64_MAX);
  if (!bytes) return fail(errors::bad_request, "batch_bytes is a number from 4096 to 1048576");
  if (!batches) return fail(errors::bad_request, "batches is a positive number");
  call.batch_bytes = static_cast<uint32_t>(*bytes);
  PH_TRY(streams.check_room(*exchange));
  PH_ASSIGN(BatchSource source, request.read(context));
  const auto reading =
      std::make_shared<Reading>(context, std::move(source), ReadOptions{framed, call.follow, *batches, with_context});
  streams.begin(exchange, std::bind_front(&Reading::next, reading), [&context, request](bool whole) {
    if (!request.call.lease.empty() && !whole)
      request.perform(context, Call::Kind::expire, [](const Result<Batch>&) {});
  });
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
             {"lease", "string", "Id of the run that holds the consumer's lease. Without it, the read ignores leases."},
             {"lease_time", "string", "Take the lease for so long, 1s to 24h."},
             {"waited_ms", "integer", "Refuse `after` if a later position was confirmed within this time."},
             {"follow", "boolean", "true: wait for further events."},
             {"format", "string", R"("lines", or "batches" with positions. Default: "batches" for a consumer.)"},
             {"context", "boolean", "true: each event is a JSON object with its exact bytes and its context."},
             {"batch_bytes", "integer", "Size of a batch, 4096 to 1048576. Default: 262144."},
             {"batches", "integer", "End after so many batches with events."}}),
        .shape = http::Shape::text}});
}

}  // namespace ph::consumers

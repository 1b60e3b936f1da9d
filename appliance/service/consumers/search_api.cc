#include "service/consumers/search_api.h"

#include <algorithm>
#include <boost/json.hpp>
#include <map>
#include <set>
#include <utility>

#include "base/json_text.h"
#include "base/mask.h"
#include "base/saved_text.h"
#include "service/admin/access_api.h"
#include "service/admin/columns.h"
#include "service/admin/json_text.h"
#include "service/admin/list_page.h"
#include "service/admin/query_number.h"
#include "service/consumers/read_api.h"
#include "service/consumers/request.h"

namespace ph::consumers {
namespace {

constexpr uint32_t kSearchBatchBytes = 64 * 1024;
constexpr size_t kSearchNotesMax = 100;  // further ones are left out
constexpr size_t kSearchMasksMax = 100;

constexpr admin::Column<std::string> kCategoryNameColumns[] = {{"name", "string", "", PH_VALUE(row)}};

/// The categories that a caller asks for, and may read.
struct Wanted {
  http::Caller caller;
  std::vector<std::string> masks{"*"};

  bool has(ByteView category) const {
    return caller.may_read(category) &&
           std::ranges::any_of(masks, [category](const std::string& mask) { return mask_matches(mask, category); });
  }
  std::set<std::string> among(ByteView names) const {
    std::set<std::string> out;
    while (!names.empty())
      if (const ByteView name = take_line(names); has(name)) out.emplace(name);
    return out;
  }
};

Result<Wanted> wanted_by(const http::Exchange& exchange) {
  if (exchange.caller().role == http::Role::viewer) return fail(errors::forbidden, "a viewer may not read events");
  Wanted out{exchange.caller()};
  const std::string* const list = exchange.query().find("categories");
  if (!list) return out;
  out.masks.clear();
  for (size_t begin = 0, end = 0; begin <= list->size(); begin = end + 1) {
    end = std::min(list->find(',', begin), list->size());
    const std::string& mask = out.masks.emplace_back(*list, begin, end - begin);
    if (!mask.contains('*')) PH_TRY(check_reader(exchange, mask));
    if (out.masks.size() > kSearchMasksMax) return fail(errors::bad_request, "categories has at most 100 masks");
  }
  return out;
}

/// The producer of one response.
class Search : public std::enable_shared_from_this<Search> {
 public:
  using Done = std::function<void(Result<Piece>)>;

  Search(const Context& context, Request request, Wanted wanted, bool follow, uint64_t limit)
      : context_(context), request_(std::move(request)), wanted_(std::move(wanted)), follow_(follow), left_(limit) {
    if (!follow || request_.cluster) return;
    watch_ = context.consumers.watch([this](const std::string& category) {
      if (wanted_.has(category) && context_.place_of(category, true)) grown_.insert(category);
    });
  }

  /// Continues later, because the growth that has woken the stream may not have reached `grown_` yet.
  void next(Done done) {
    context_.loop.post([self = shared_from_this(), done = std::move(done)] { self->step(done); });
  }

 private:
  struct Progress {
    std::string position;
    bool had_events = false;
  };

  void step(const Done& done) {
    if (waiting_.empty() && !source_) waiting_.swap(grown_);
    if (!source_ && waiting_.empty()) {
      if (!list_at_ || (follow_ && request_.cluster && context_.loop.now() >= *list_at_)) return list(done);
      return done(piece({}, follow_ ? Piece::Then::wait : Piece::Then::end));
    }
    if (const Result<> opened = source_ ? Result<>() : open_next(); !opened) return done(failure(opened.error()));
    source_([self = shared_from_this(), done](const Result<Batch>& batch) {
      done(batch ? self->take(*batch) : self->failure(batch.error()));
    });
  }

  void list(const Done& done) {
    request_.perform(context_, Call::Kind::categories, [self = shared_from_this(), done](const Result<Batch>& names) {
      if (!names) return done(self->failure(names.error()));
      self->waiting_ = self->wanted_.among(names->lines);
      self->category_.clear();
      std::string reports = self->reports_of(*names);
      if (!self->list_at_ && self->waiting_.empty()) reports += self->note("no stored category has such a name");
      self->list_at_ = self->context_.loop.now() + Streams::kLookEvery;
      done(self->piece(std::move(reports), Piece::Then::more));
    });
  }

  Result<> open_next() {
    category_ = std::move(waiting_.extract(waiting_.begin()).value());
    Request own = request_;
    own.call.category = category_;
    if (const auto known = progress_.find(category_); known != progress_.end()) {
      own.call.position = known->second.position;
      own.call.since_reached = known->second.had_events;
    }
    PH_ASSIGN(source_, own.read(context_));
    return {};
  }

  Piece take(const Batch& batch) {
    std::string out = reports_of(batch), begin(kFoundEventBegin);
    append_json_string(begin, category_);
    for (ByteView rest = batch.lines; !rest.empty() && left_ > 0; --left_) {
      const ByteView object = take_line(rest);
      out.append(begin).append(",").append(object.substr(object.empty() ? 0 : 1)).push_back('\n');
      ++context_.consumers.counters().read_events;
    }
    if (follow_) {
      Progress& progress = progress_[category_];
      progress = {batch.position, progress.had_events || batch.events > 0};
    }
    if (batch.at_end) source_ = {};
    return piece(std::move(out), left_ == 0 ? Piece::Then::end : Piece::Then::more);
  }

  std::string note(const std::string& text) {
    const bool is_new = notes_.size() < kSearchNotesMax && notes_.insert(text).second;
    return is_new ? admin::json_text(boost::json::object{{"note", text}}) + "\n" : "";
  }

  std::string reports_of(const Batch& batch) {
    std::string out;
    for (const std::string& text : batch.notes) out += note(text);
    boost::json::object losses{{"in", category_}};
    add_losses(batch, losses);
    return losses.size() == 1 ? out : out + admin::json_text(losses) + "\n";
  }

  Result<Piece> failure(const Error& error) {
    if (!sent_at_) return std::unexpected(error);
    return piece(error_line(error), Piece::Then::abort);
  }

  Piece piece(std::string lines, Piece::Then then) {
    Piece out{.bytes = std::move(lines), .then = then};
    const Instant now = context_.loop.now();
    if (!sent_at_) out.head = {.fields = {{"Content-Type", "application/x-ndjson"}}};
    if (out.bytes.empty() && now - sent_at_.value_or(now) >= kSilenceMax) out.bytes = "\n";
    if (!sent_at_ || !out.bytes.empty()) sent_at_ = now;
    return out;
  }

  const Context& context_;
  const Request request_;
  const Wanted wanted_;
  const bool follow_;
  uint64_t left_;                             // events
  std::optional<Instant> list_at_;            // nullopt: the categories are not listed yet
  std::optional<Instant> sent_at_;            // nullopt: the response has not begun
  std::set<std::string> waiting_;             // categories of this round
  std::set<std::string> grown_;               // those of the next one
  std::map<std::string, Progress> progress_;  // only for a follower
  std::set<std::string> notes_;
  std::string category_;
  BatchSource source_;  // of `category_`; empty: it is read to its end
  std::shared_ptr<void> watch_;
};

Result<> begin_search(const Context& context, Streams& streams, const http::ExchangePtr& exchange) {
  PH_ASSIGN(Wanted wanted, wanted_by(*exchange));
  PH_ASSIGN(Request request, Request::of_query(context, *exchange));
  PH_ASSIGN(const bool follow, choice_in(exchange->query(), "follow", "true", "false"));
  if (follow && request.call.until_ms > 0) return fail(errors::bad_request, "follow and until exclude each other");
  const auto limit = admin::query_number(exchange->query(), "limit", UINT64_MAX, 1, UINT64_MAX);
  if (!limit) return fail(errors::bad_request, "limit is a positive number");
  request.call.form = chunk::EventForm::json;
  request.call.batch_bytes = kSearchBatchBytes;
  PH_TRY(streams.check_room(*exchange));
  const auto search = std::make_shared<Search>(context, std::move(request), std::move(wanted), follow, *limit);
  streams.begin_search(exchange, [search](Search::Done done) { search->next(std::move(done)); });
  return {};
}

Result<> list_categories(const Context& context, const http::ExchangePtr& exchange) {
  PH_ASSIGN(const Wanted wanted, wanted_by(*exchange));
  PH_ASSIGN(const Request request, Request::of_query(context, *exchange));
  request.perform(context, Call::Kind::categories, [exchange, wanted](const Result<Batch>& names) {
    if (!names) return refuse(*exchange, names.error());
    if (!names->absent.empty()) return refuse(*exchange, {errors::absent, "absent member: " + names->absent.front()});
    boost::json::array rows;
    for (const std::string& name : wanted.among(names->lines))
      rows.push_back(admin::row_json(kCategoryNameColumns, name));
    admin::respond_rows(exchange, std::move(rows));
  });
  return {};
}

}  // namespace

void add_search_routes(http::Router& router, const Context& context, Streams& streams) {
  router.add({"GET",
              std::string(kEventsPath),
              http::Role::consumer,
              refusing([&context](const http::ExchangePtr& e) { return list_categories(context, e); }),
              {.summary = "Lists the categories of stored events that the caller may read.",
               .query = admin::rows_query({cluster_parameter()}),
               .response = admin::fields_of(kCategoryNameColumns),
               .shape = http::Shape::page}});
  router.add({"GET",
              std::string(kSearchPath),
              http::Role::consumer,
              refusing([&context, &streams](const http::ExchangePtr& e) { return begin_search(context, streams, e); }),
              {.summary = "Sends the selected events of several categories with their context, as JSON lines.",
               .query = selection_query(
                   {{"categories", "string", "Names or masks, with commas. Default: all that the caller may read."},
                    {"follow", "boolean", "true: wait for further events."},
                    {"limit", "integer", "End after so many events."}}),
               .shape = http::Shape::text,
               .media = "application/x-ndjson"}});
}

Result<std::string> categories_text(std::string_view document) {
  return admin::table_text<kCategoryNameColumns>(document, {{"name", "category"}}, "no categories");
}

}  // namespace ph::consumers

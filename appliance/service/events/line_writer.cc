#include "service/events/line_writer.h"

#include <algorithm>

#include "base/limits.h"
#include "base/stored_records.h"
#include "service/events/append_lines.h"

namespace ph::relay {

LineWriter::LineWriter(const InputContext& context, TakeShare take_share)
    : self_(context.self),
      routes_(context.routes),
      route_of_(context.route_of),
      room_(context.room),
      loop_(context.loop),
      store_(context.store),
      committer_(context.committer),
      files_(context.files),
      filters_(context.filters),
      category_filters_(std::make_shared<CategoryFilters>(context)),
      settings_(context.settings),
      disk_(context.disk),
      dead_letters_(context.dead_letters),
      take_share_(std::move(take_share)),
      totals_(stored::prefix("input_counters"), routes_) {}

std::optional<LineWriter::Obstacle> LineWriter::obstacle(const std::string& category, const std::string& sender) {
  const IntakeRoute& route = routes_[route_of_(category)];
  const auto because = [&category](std::string_view reason, bool permanent = false) {
    return Obstacle{"category \"" + category + "\": " + std::string(reason), permanent};
  };
  if (route.log ? !room_() : !files_->room()) return because("the disk is full");
  if (route.log && route.full()) return because("the spool of route " + route.name + " is full");
  if (route.log && route.parked_full(category, {}))
    return because("its destination takes no events, and its queue is full");
  if (!sender.empty() && (!route.log || route.files) && !take_share_(sender, category, route.log != nullptr))
    return because(sender + " has brought receiver.peer_categories_max categories", true);
  if (route.log) return std::nullopt;
  if (const auto reason = files_->block_reason(category); !reason.empty()) return because(reason);
  if (const auto reason = files_->refuses(category); !reason.empty()) return because(reason, true);
  return std::nullopt;
}

event::Block LineWriter::make_block(const Lines& lines, const std::string& source) {
  if (streams_.size() >= limits::kCategoriesMax && !streams_.contains(lines.category)) streams_.clear();
  Stream& stream = streams_[lines.category];
  if (stream.end == 0) stream.id = loop_.random().stream_id();
  event::Block block;
  block.category = lines.category;
  block.id = {self_, stream.id, stream.end, stream.end + lines.text.size()};
  stream.end = block.id.last;
  block.events = lines.count;
  block.accepted_at = loop_.wall_now();
  // An arrival stands for a second of lines, so it replaces only a time that is further off.
  if (!lines.arrivals.empty() && block.accepted_at - lines.arrivals.front().at > 1s)
    block.accepted_at = lines.arrivals.front().at;
  block.node_name = filters_.node_name();
  block.file = source;
  block.payload = lines.text;
  if (lines.table && lines.table->has_details()) block.table = lines.table;
  return block;
}

void LineWriter::write(const std::vector<Lines>& lines, port::WriteBatch entries,
                       std::function<void(const Result<>&)> done, commit::Sync sync) {
  std::vector<commit::Participant*> needs;
  IntakeCounters all;
  IntakeTotals::ByRoute direct;
  EntryFilters::Dropped dropped;
  for (const Lines& part : lines) {
    const size_t route = route_of_(part.category);
    filters_.note(route, part.category, part.filtered, dropped);
    if (part.text.empty()) continue;
    const IntakeCounters counted{.events = part.count, .bytes = part.text.size()};
    add_metrics(all, counted);
    spool::SegmentLog* const log = routes_[route].log;
    const std::string& time_key = settings_.routes[route].time_key;
    for (const Lines& arrived : intake::by_arrival(part))
      for (const Lines& each : time_key.empty() ? std::vector{arrived} : intake::with_member_times(arrived, time_key))
        log ? append_lines(routes_[route], make_block(each, part.source))
            : files_->append(make_block(each, part.source));
    commit::Participant* place = log;
    if (!log) {
      place = files_;
      add_metrics(direct[route], counted);
    }
    if (std::ranges::find(needs, place) == needs.end()) needs.push_back(place);
  }
  totals_.add(all, direct);
  totals_.put(entries);
  auto counted = filters_.count(std::move(dropped), entries);
  committer_.request(
      std::move(needs), std::move(entries),
      [this, alive = alive_, all, direct = std::move(direct), &copies = committer_.copies(),
       counted = std::move(counted), done = std::move(done)](const Result<>& outcome) mutable {
        counted(outcome.has_value());
        if (*alive) totals_.committed(all, direct, outcome.has_value());
        if (!outcome) return done(outcome);
        copies.wait([done = std::move(done)] { done({}); });
      },
      sync);
}

void LineWriter::add_letters(const Refused& refused, std::vector<port::DeadLetter>& to) {
  const auto& [lines, reason] = refused;
  const size_t index = route_of_(lines.category);
  const settings::Route& route = settings_.routes[index];
  // A stream of their own, because they would leave a hole in that of the category.
  event::Block all{.category = lines.category,
                   .id = {self_, loop_.random().stream_id(), 0, lines.text.size()},
                   .events = lines.count,
                   .accepted_at = loop_.wall_now(),
                   .node_name = filters_.node_name(),
                   .file = lines.source,
                   .payload = lines.text,
                   .table = lines.table};
  for (size_t first = 0, last = 0; first < lines.text.size(); first = last) {
    last = first + record_bytes(lines.text.view().substr(first));
    const Slice block(event::encode(event::cut(all, first, last)));
    for (const settings::Target& target : route.to)
      to.push_back(
          {all.accepted_at, route.name, target.name(), all.category, reason, all.id.stream, first, last, block});
  }
}

void LineWriter::write_dead_letters(const std::vector<Refused>& refused, std::function<void(const Result<>&)> done) {
  std::vector<port::DeadLetter> letters;
  for (const Refused& each : refused) add_letters(each, letters);
  const auto outcome = std::make_shared<Result<>>();
  disk_.run([outcome, &to = dead_letters_, letters = std::move(letters)] { *outcome = to.append(letters); },
            [outcome, done = std::move(done)] { done(*outcome); });
}

}  // namespace ph::relay

#include "service/mirror/spool_copies.h"

#include <set>

#include "store/spool/parked_logs.h"

namespace ph::mirror {
namespace {

constexpr Duration kStepInterval = 100ms;

}  // namespace

Result<std::unique_ptr<SpoolCopies>> SpoolCopies::open(Context context, const std::vector<MirroredLog>& logs) {
  auto out = std::make_unique<SpoolCopies>(std::move(context));
  std::vector<const commit::CopyBarrier::Log*> awaited;
  for (const MirroredLog& log : logs) {
    PH_ASSIGN(out->mirrors_.emplace_back(), Mirror::open(out->context_, log));
    if (log.acknowledges) awaited.push_back(out->mirrors_.back().get());
  }
  out->configured_ = logs.size();
  out->follow_parked();
  if (out->context_.cluster.peers != nullptr) {
    PH_TRY(out->holder_.load());
    out->serve();
  }
  out->context_.committer.copies().attach(std::move(awaited));
  if (out->holds_ || !logs.empty()) out->ticker_->start({}, [self = out.get()] { self->step(); });
  return out;
}

SpoolCopies::~SpoolCopies() {
  stop();
  if (context_.cluster.peers != nullptr) context_.cluster.peers->serve(kCheckService, nullptr);
  context_.committer.copies().detach();
}

void SpoolCopies::serve() {
  port::Peers& peers = *context_.cluster.peers;
  peers.serve(kOpenService, std::bind_front(&Holder::on_open, &holder_));
  peers.serve(kAppendService, std::bind_front(&Holder::on_append, &holder_));
  peers.serve(kCheckService, [this](const std::string&, ByteView request, port::Peers::Respond respond) {
    respond(verdict(request));
  });
  holds_ = true;
}

void SpoolCopies::announce_stop() {
  for (const auto& mirror : mirrors_) mirror->announce_stop();
}

void SpoolCopies::stop() {
  if (!std::exchange(holds_, false)) return;
  context_.cluster.peers->serve(kOpenService, nullptr);
  context_.cluster.peers->serve(kAppendService, nullptr);
  holder_.stop();
}

void SpoolCopies::step() {
  ticker_->start(kStepInterval, [this] { step(); });
  follow_parked();
  for (const auto& mirror : mirrors_) mirror->step();
  context_.committer.copies().release();
  if (holds_) holder_.step();
}

const Mirror* SpoolCopies::find(const std::string& log) const {
  const auto found = std::ranges::find(mirrors_, log, [](const auto& mirror) { return mirror->from().log->name(); });
  return found == mirrors_.end() ? nullptr : found->get();
}

/// Gives each parked log a mirror, and ends those of the logs that are delivered.
void SpoolCopies::follow_parked() {
  std::set<const Mirror*> needed;
  for (size_t i = 0; i < configured_; ++i) {
    std::vector<MirroredLog> logs = mirrors_[i]->from().parked();
    std::vector<const Mirror*> parked;
    for (MirroredLog& log : logs) {
      log.by_default = mirrors_[i]->from().by_default;
      if (const Mirror* const known = find(log.log->name())) {
        parked.push_back(known);
      } else if (auto opened = Mirror::open(context_, std::move(log))) {
        parked.push_back(mirrors_.emplace_back(std::move(*opened)).get());
      }
    }
    // After a failure of the store, the holder keeps the events in its copy of the main log until the next attempt.
    if (parked.size() == logs.size()) mirrors_[i]->follow_parked(parked);
    needed.insert(mirrors_[i].get());
    needed.insert(parked.begin(), parked.end());
  }
  std::erase_if(mirrors_, [&needed](const auto& mirror) { return !needed.contains(mirror.get()); });
}

/// Returns an empty text if there is no verdict now.
std::string SpoolCopies::verdict(ByteView request) {
  const std::optional<Tip> tip = peer::unpack<Tip>(request);
  if (!tip) return {};
  follow_parked();
  if (const Mirror* const mirror = find(tip->log)) return mirror->verdict(*tip);
  // The route has no copies any more, or this disk is not the one that had the log.
  const Result<Runs> runs = Runs::load(context_.store, tip->log);
  if (!runs) return {};
  if (!runs->include(*tip, UINT64_MAX)) return kLost;
  if (spool::main_log_of(tip->log) != tip->log) {  // its name is never used again
    port::WriteBatch removal;
    removal.remove(keys::kRuns + tip->log);
    context_.committer.request_alone(std::move(removal), [] {});
  }
  return kObsolete;
}

Status SpoolCopies::status() const {
  Status out{context_.totals};
  for (const auto& mirror : mirrors_)
    if (std::string trouble = mirror->trouble(); !trouble.empty())
      out.missing.push_back({"spool " + mirror->from().log->name(), std::move(trouble)});
  out.counters.spool_copies_missing = out.missing.size();
  holder_.describe(out);
  return out;
}

}  // namespace ph::mirror

#include "service/mirror/spool_copies.h"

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
  for (const auto& mirror : mirrors_) mirror->step();
  context_.committer.copies().release();
  if (holds_) holder_.step();
}

/// Returns an empty text if there is no verdict now.
std::string SpoolCopies::verdict(ByteView request) const {
  const std::optional<Tip> tip = peer::unpack<Tip>(request);
  if (!tip) return {};
  for (const auto& mirror : mirrors_)
    if (mirror->from().log->name() == tip->log) return mirror->verdict(*tip);
  // The route has no copies any more, or this disk is not the one that had the log.
  const Result<Runs> runs = Runs::load(context_.store, tip->log);
  if (!runs) return {};
  return runs->include(*tip, UINT64_MAX) ? kObsolete : kLost;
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

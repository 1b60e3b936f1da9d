#include "service/tables/table_server.h"

#include <utility>

#include "store/table/limits.h"

namespace ph::tables {
namespace {

constexpr size_t kAnswerBytes = 256UL * 1024;  // an answer ends with the row or revision that exceeds this
constexpr long kEngineCallsMax = 256;          // a further call is refused, and the replicant repeats it
constexpr Duration kPageTimeout = 10s;
constexpr Duration kForgetReplicant = 1s;

std::string refusal(std::string why, bool compacted = false) {
  return peer::pack(calls::Answer{.error = why.empty() ? "unavailable" : std::move(why), .compacted = compacted});
}

std::string refusal(const Error& why) {
  return refusal(why.detail, why.code == port::table_errors::compacted);
}

}  // namespace

TableServer::TableServer(port::Loop& loop, port::Peers& peers, table::TableStore& tables)
    : loop_(loop), peers_(peers), tables_(tables) {
  watch_ = tables_.watch({}, [this](const table::Keys&) {
    for (const auto& [name, replicant] : replicants_) answer_poll(name, false);
  });
  peers_.serve(calls::kService, [this](const std::string& from, ByteView bytes, Respond respond) {
    serve(from, bytes, std::move(respond));
  });
}

TableServer::~TableServer() {
  peers_.serve(calls::kService, nullptr);
}

void TableServer::serve(const std::string& from, ByteView bytes, Respond respond) {
  if (bytes.size() > 2 * table::kTransactionBytesMax) return respond(refusal("the call is too large"));
  const auto request = peer::unpack<calls::Request>(bytes);
  if (!request) return respond(refusal("unknown call"));
  if (!tables_.engine()) return respond(refusal(tables_.trouble()));
  if (calls_.use_count() > kEngineCallsMax) return respond(refusal("too many calls"));
  std::visit([&](const auto& call) { on(from, call, std::move(respond)); }, *request);
}

template <class T, class Convert>
port::TableEngine::Done<T> TableServer::answering(Respond respond, Convert convert) {
  return [counted = calls_, then = std::move(respond), convert](Result<T> result) mutable {
    then(result ? peer::pack(convert(*result)) : refusal(result.error()));
  };
}

void TableServer::on(const std::string& from, const calls::Load&, Respond respond) {
  if (!tables_.quorum_since()) return respond(refusal("no quorum"));
  respond(peer::pack(calls::Answer{.load = replicants_.size() - replicants_.count(from)}));
}

void TableServer::on(const std::string&, const calls::Head&, Respond respond) {
  const auto convert = [](const port::TableHead& head) {
    return calls::Answer{.history = head.history, .revision = head.revision, .changed = head.changed};
  };
  tables_.engine()->head(table::kWriteTimeout, answering<port::TableHead>(std::move(respond), convert));
}

void TableServer::on(const std::string&, const calls::Commit& request, Respond respond) {
  port::TableTransaction transaction{.changes = calls::to_changes(request.changes)};
  for (const calls::Entry& condition : request.conditions) transaction.expect(condition.key, condition.revision);
  if (const Result<> fits = table::check_limits(transaction, tables_.counters().bytes); !fits)
    return respond(refusal(fits.error()));
  const auto convert = [](const port::TableOutcome& outcome) {
    return calls::Answer{.changed = outcome.changed, .committed = outcome.committed};
  };
  tables_.engine()->commit(transaction, table::kWriteTimeout,
                           answering<port::TableOutcome>(std::move(respond), convert));
}

void TableServer::on(const std::string&, const calls::Page& request, Respond respond) {
  const auto convert = [](port::TablePage& page) {
    calls::Answer out{.revision = page.revision};
    size_t bytes = 0;
    for (auto& [key, row] : page.rows) {
      bytes += key.size() + row.value.size();
      out.rows.push_back({std::move(key), std::move(row.value), row.revision});
      if (bytes >= kAnswerBytes) break;
    }
    out.more = page.more || out.rows.size() < page.rows.size();
    return out;
  };
  tables_.engine()->page(request.from, request.revision, kPageTimeout,
                         answering<port::TablePage>(std::move(respond), convert));
}

void TableServer::on(const std::string& from, const calls::Poll& request, Respond respond) {
  Replicant& replicant = replicants_[from];
  answer_poll(from, true);
  replicant = {request, std::move(respond), loop_.make_timer()};
  replicant.timer->start(calls::kPollWait, [this, from] { answer_poll(from, true); });
  answer_poll(from, false);
}

void TableServer::answer_poll(const std::string& name, bool even_if_empty) {
  Replicant& replicant = replicants_.at(name);
  if (!replicant.respond) return;
  const auto revisions = tables_.revisions_after(replicant.poll.history, replicant.poll.after, kAnswerBytes);
  if (revisions && revisions->empty() && !even_if_empty) return;
  Respond respond = std::exchange(replicant.respond, nullptr);
  replicant.timer->start(kForgetReplicant, [this, name] { replicants_.erase(name); });
  if (!revisions) return respond(refusal(revisions.error()));
  calls::Answer answer;
  for (const port::TableRevision& revision : *revisions)
    answer.revisions.push_back({revision.number, calls::to_entries(revision.changes)});
  respond(peer::pack(answer));
}

}  // namespace ph::tables

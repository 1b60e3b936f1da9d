#include "service/replica/witness.h"

#include "base/stored_records.h"

namespace ph::replica {

void ask_witness(Context& context, const std::string& core, const ShardRow& row,
                 std::function<void(std::optional<uint64_t>)> got) {
  auto on_answer = [then = std::move(got)](const Result<std::string>& answer) {
    if (!answer) return then(std::nullopt);
    then(peer::unpack<Progress>(*answer).value_or(Progress{}).count);
  };
  context.peers->call(core, kProgressService, peer::pack(Progress{row.name(), row.term}), context.peers->peer_timeout(),
                      std::move(on_answer));
}

Result<> Witness::load() {
  return context_.store.scan(keys::kProgress, [&](ByteView key, ByteView value) {
    if (const auto progress = peer::unpack<Progress>(value))
      known_[progress->shard] = *progress;
    else
      stored::skipping("replica_progress", key);
    return true;
  });
}

void Witness::on_progress(const std::string&, ByteView bytes, port::Peers::Respond respond) {
  const auto request = peer::unpack<Progress>(bytes);
  if (!request || context_.find_shard(request->shard) == nullptr) return respond({});
  Progress& known = known_[request->shard];
  if (request->count > 0 && std::pair(request->term, request->count) > std::pair(known.term, known.count)) {
    known = *request;
    port::WriteBatch batch;
    batch.put(std::string(keys::kProgress) + known.shard, peer::pack(known));
    if (context_.journal_fault.empty()) context_.committer.request_alone(std::move(batch), [] {});
  }
  respond(known.term == request->term ? peer::pack(known) : "");
}

void Witness::tick() {
  if (!context_.tables.current()) return;
  port::WriteBatch batch;
  std::erase_if(known_, [&](const auto& known) {
    const bool ended = context_.find_shard(known.first) == nullptr;
    if (ended) batch.remove(std::string(keys::kProgress) + known.first);
    return ended;
  });
  if (!batch.empty()) context_.committer.request_alone(std::move(batch), [] {});
}

}  // namespace ph::replica

#include "daemon/copied_data.h"

#include <filesystem>

#include "core/agent/records.h"
#include "host/helper/durable_file.h"
#include "host/system/node_units.h"
#include "node/node_id_key.h"

namespace ph {
namespace {

Result<agent::Identity> identity_of_copy(port::Files& files, const std::string& path,
                                         const agent::GenerationRecord& record) {
  PH_ASSIGN(const auto stat, files.stat(path));
  if (!stat || stat->kind != port::FileKind::regular) return fail(port::file_errors::not_found, path);
  PH_ASSIGN(const auto file, files.open(path, port::OpenMode::read));
  std::string first(agent::kPrefixMax, '\0');
  PH_ASSIGN(const size_t size, file->read_at(0, first.data(), first.size()));
  if (record.prefix.match(ByteView(first).substr(0, size)) != agent::Match::same)
    return fail(port::file_errors::not_found, path);
  return agent::Identity{stat->device, stat->inode, stat->birth_ns};
}

/// The agent knows its files by inode, so it would count each one as lost, and send its copy from the beginning. The
/// node was stopped for the copy, so the names still hold.
Result<> follow_copied_sources(const std::filesystem::path& directory, port::Files& files, port::KeyedStore& store,
                               port::WriteBatch& batch) {
  return store.scan(agent::kGenerationPrefix, [&](ByteView key, ByteView value) {
    auto record = agent::decode_generation(key, value);                             // the agent reports a damaged one
    if (!record || record->state >= agent::GenerationState::draining) return true;  // its name may be another file's
    // The directories of a tree are absolute.
    if (const auto identity = identity_of_copy(files, directory / record->directory / record->name, *record)) {
      record->identity = *identity;
      batch.put(std::string(key), agent::encode(*record));
    }
    return true;
  });
}

}  // namespace

Result<> adopt_copied_data(const settings::Settings& settings, port::Files& files, port::KeyedStore& store) {
  const std::string& directory = settings.node.data_dir;
  PH_ASSIGN(const auto copied, files.stat(directory + host::kCopiedMark));
  PH_ASSIGN(const auto renewed, files.stat(directory + host::kNewNodeMark));
  if (!copied && !renewed) return {};
  port::WriteBatch batch;
  if (copied && settings.agent) PH_TRY(follow_copied_sources(settings.agent->dir, files, store, batch));
  if (renewed) batch.remove(std::string(node::kNodeIdKey));
  PH_TRY(store.write(batch, true));
  PH_TRY(host::remove_file(directory + host::kCopiedMark));
  return host::remove_file(directory + host::kNewNodeMark);
}

}  // namespace ph

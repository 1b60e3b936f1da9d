#include "host/revisions/stored_data.h"

#include <algorithm>

#include "core/agent/records.h"
#include "core/agent/source_name.h"
#include "core/event_routes/route_table.h"
#include "host/revisions/queues.h"
#include "node/options.h"
#include "service/admin/dead_letter_service.h"
#include "store/spool/parked_logs.h"
#include "store/spool/stored_backlog.h"

namespace ph::host {
namespace {

constexpr const char* kDrain = "Stop the producers, and run `posthouse flush` until it succeeds.";

Result<> each_row(const StoredData& data, ByteView prefix,
                  const std::function<Result<>(ByteView key, ByteView value)>& visit) {
  Result<> outcome;
  PH_TRY(
      data.store.scan(prefix, [&](ByteView key, ByteView value) { return (outcome = visit(key, value)).has_value(); }));
  return outcome;
}

// --- spools

using Backlogs = std::vector<spool::StoredBacklog>;

/// Visits the spools in which events wait.
Result<> each_spool(const StoredData& data,
                    const std::function<Result<>(const spool::SpoolPlace&, const Backlogs&)>& visit) {
  const std::string directory = data.present.node.data_dir + "/spool/";
  const auto entries = data.files.list(directory);
  if (!entries)
    return entries.error().code == port::file_errors::not_found ? Result<>() : std::unexpected(entries.error());
  for (const port::DirectoryEntry& entry : *entries) {
    if (entry.kind != port::FileKind::directory && entry.kind != port::FileKind::symlink) continue;
    const spool::SpoolPlace place{data.files, &data.store, entry.name, directory + entry.name};
    PH_ASSIGN(const Backlogs backlogs, spool::stored_backlogs(place));
    if (!backlogs.empty()) PH_TRY(visit(place, backlogs));
  }
  return {};
}

bool has_reader(const settings::Settings& settings, const std::string& log, const spool::LogReader& reader) {
  std::vector<Queue> queue{{reader.route.empty() ? log : reader.route, reader.target}};
  remove_read(queue, settings);
  return queue.empty() || std::ranges::any_of(queues_of(settings), [&](const Queue& each) {
           return log == admin::retry_log_name(each.route, each.target) || (reader.target.empty() && log == each.route);
         });
}

Obstacle without_reader(std::string about) {
  return {.code = "queue_without_reader",
          .about = std::move(about),
          .effect = "waiting events would not be delivered",
          .remedy = kDrain};
}

Result<> find_ending_queues(const StoredData& data, Obstacles& out) {
  return each_spool(data, [&](const spool::SpoolPlace& place, const Backlogs& backlogs) -> Result<> {
    const std::string log = spool::main_log_of(place.name);
    for (const auto& [reader, last] : backlogs)
      if (has_reader(data.present, log, reader) && !has_reader(data.next, log, reader))
        out.add(without_reader("spool " + place.name + ", target " + reader.target));
    return {};
  });
}

// --- source files

struct SourceFile {
  agent::GenerationRecord record;
  std::string path;
  std::vector<std::string> waiting;  // targets that lack some of its lines
};

Result<> each_source_file(const StoredData& data, const std::function<Result<>(const SourceFile&)>& visit) {
  if (!data.present.agent) return {};
  std::multimap<StreamId, std::pair<std::string, agent::CursorRecord>> cursors;
  PH_TRY(each_row(data, agent::kCursorPrefix, [&](ByteView key, ByteView value) -> Result<> {
    PH_ASSIGN(agent::CursorRecord cursor, agent::decode_cursor(value));
    if (auto name = agent::decode_cursor_key(key))
      cursors.insert({name->generation, {name->target, std::move(cursor)}});
    return {};
  }));
  std::vector<SourceFile> files;
  PH_TRY(each_row(data, agent::kGenerationPrefix, [&](ByteView key, ByteView value) -> Result<> {
    PH_ASSIGN(files.emplace_back().record, agent::decode_generation(key, value));
    return {};
  }));
  for (SourceFile& file : files) {
    const agent::GenerationRecord& record = file.record;
    file.path = (agent::in_tree(record.directory) ? "" : data.present.agent->dir + "/") + record.directory +
                (record.directory.empty() ? "" : "/") + record.name;
    // The record is not written each time that the file grows.
    const auto stat = data.files.stat(file.path).value_or(std::nullopt);
    const uint64_t size = stat && stat->inode == record.identity.inode ? stat->size : record.size;
    for (auto [at, end] = cursors.equal_range(record.id); at != end; ++at)
      if (const auto& [target, cursor] = at->second; cursor.settled < cursor.end.value_or(size))
        file.waiting.push_back(target);
    PH_TRY(visit(file));
  }
  return {};
}

/// The agent deletes a file when the remaining targets of its route have it.
Result<> find_ending_file_targets(const StoredData& data, Obstacles& out) {
  const route::RouteTable routes(node::route_rules(data.next.routes));
  return each_source_file(data, [&](const SourceFile& file) -> Result<> {
    const auto route = data.next.agent ? routes.of_category(file.record.category) : std::nullopt;
    for (const std::string& target : file.waiting)
      if (!route || std::ranges::count(data.next.routes[*route].to, target, &settings::Target::name) == 0)
        out.add(without_reader("file " + file.path + ", target " + target));
    return {};
  });
}

}  // namespace

void Obstacles::add(Obstacle obstacle) {
  if (const auto known = std::ranges::find(rows, obstacle.code, &Obstacle::code); known != rows.end())
    ++known->places;
  else
    rows.push_back(std::move(obstacle));
}

Result<Obstacles> find_obstacles(const StoredData& data) {
  Obstacles out;
  if (data.present.routes != data.next.routes || data.present.upstreams != data.next.upstreams ||
      data.present.agent.has_value() != data.next.agent.has_value()) {
    PH_TRY(find_ending_queues(data, out));
    PH_TRY(find_ending_file_targets(data, out));
  }
  return out;
}

}  // namespace ph::host

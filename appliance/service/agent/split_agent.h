// The agent of a node whose source directories may lie on file shares. It consists of one agent for each group of
// directories (directory_groups.h), and those with a share run on strands (io/docs/file_shares.md).
//
// All of them use the same records of files, and each loads those of its own directories. So a directory can be in
// another group after the next start. Only totals and the progress of a run are stored apart: PartOptions::suffix.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "port/shares.h"
#include "service/agent/agent.h"

namespace ph::agent {

/// The arguments of Agent::open(), and these.
struct AgentPorts {
  port::Loop& loop;
  port::DiskQueue& disk;
  port::Files& files;
  WatcherFactory make_watcher;
  port::KeyedStore& store;
  port::DeadLetters& dead_letters;
  NodeId node;
  port::Shares* shares = nullptr;  // null: all directories are local
  std::function<Result<>(port::Strand&, const std::string& directory, const std::string& use)> lock_on_share;
  /// Returns TargetOptions::book. `queue` is the name of the route, with the suffix of a part.
  std::function<tally::Book*(const std::string& queue, const std::string& target)> book_of;
};

/// Returns a plain agent if the node has never had a directory on a share. Errors: those of Agent::open().
Result<std::unique_ptr<Agent>> open_split_agent(const AgentOptions& options, const AgentPorts& ports);

}  // namespace ph::agent

// Ports: the parts of the operating system that a node uses. io/ implements them for the product, tests/sim over
// simulated time, disks and networks. All other code of a node is the same in both.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/data_level.h"
#include "base/limits.h"
#include "port/cluster_host.h"
#include "port/crypto.h"
#include "port/files.h"
#include "port/kafka.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "port/network.h"
#include "port/shares.h"
#include "port/signatures.h"
#include "service/agent/agent.h"
#include "service/broker/broker.h"
#include "service/events/line_server.h"
#include "service/events/read_secret.h"

namespace ph::node {

/// Properties of the machine and the process, which do not change while the process runs.
struct Machine {
  std::string boot_id;                             // another one after each boot; empty: unknown
  size_t descriptor_share = SIZE_MAX;              // files that one part of the node may keep open for speed
  uint64_t segment_bytes = limits::kSegmentBytes;  // maximum size of a file of a log
  uint64_t memory_bytes = 0;                       // of the machine or control group; 0: unknown
  /// Returns true if a time server or a hardware clock confirms the wall clock now.
  std::function<bool()> clock_trusted = [] { return true; };
  size_t source_files_max = SIZE_MAX;  // lowers the number of files that the agent tracks
  std::string proxy_variables{};       // a note about those that are set in the environment; empty: none
};

/// The ports of the broker.
struct BrokerPorts {
  std::vector<broker::WorkerPlace> workers;  // 1 to 64, each with a thread of its own
  broker::WorkerPlace hub;                   // a further thread; only in a cluster
  port::JobPool* jobs = nullptr;             // for hashes of passwords; it ends before the loops
  uint64_t memory_bytes = 0;                 // of the machine or control group; 0: unknown
  std::string version;                       // of the program
  /// Begins to run the loops of the workers, if they do not run.
  std::function<void()> run_workers = [] {};
  /// Returns the resident memory of this process; 0: unknown.
  std::function<uint64_t()> resident_bytes = [] { return uint64_t{0}; };
  /// The part of it that the agent needs for its files. The event plane writes it, and the workers read it.
  std::shared_ptr<std::atomic<uint64_t>> agent_bytes = std::make_shared<std::atomic<uint64_t>>(0);
  /// Returns free memory to the system. The workers call both functions on their threads.
  std::function<void()> release_memory = [] {};
  /// Gives the space of deleted records with this prefix back to the file system, then runs `done` on the event
  /// plane's loop.
  std::function<void(ByteView prefix, port::Task done)> compact_store = [](ByteView, port::Task done) { done(); };
};

using relay::ReadSecret;

/// Credentials for connections of the event plane.
struct EventTls {
  std::shared_ptr<port::TlsContext> links;                             // null: links without TLS
  std::map<std::string, std::shared_ptr<port::TlsContext>> upstreams;  // to servers, by the name of their upstream
  std::map<std::string, relay::InputMaterial> inputs;                  // by name
  std::shared_ptr<port::TlsContext> receiver;  // also trusts the issuers of a fleet; null: `links`
  bool operator==(const EventTls&) const = default;
};

/// References that must stay valid as long as the node. `loop` and `network` belong to the event plane.
struct Ports {
  port::Loop& loop;
  port::Network& network;
  port::DiskQueue& disk;
  port::Files& files;
  port::KeyedStore& store;
  const port::Crypto& crypto;
  agent::WatcherFactory make_watcher;
  Machine machine;
  BrokerPorts broker;  // used only if needs_broker() (broker_plane.h)
  ReadSecret read_secret = [](const std::string& path) -> Result<std::string> {
    return fail(port::file_errors::not_found, path);
  };
  port::ClusterHost* cluster_host = nullptr;  // null: the node has no membership, and its owner attaches the tables
  port::Kafka* kafka = nullptr;               // null: upstreams with this protocol cannot be opened
  port::Shares* shares = nullptr;             // null: all directories are local
  DataLevel data_level = kCurrentLevel;       // at the start; Storage has the present one
  /// Null: the node neither signs nor checks the statements of origins.
  std::function<std::unique_ptr<port::Signatures>(std::shared_ptr<port::TlsContext>)> make_signatures{};
  relay::LaneThreads input_lanes{};  // they end before the loop
  /// With `shares`, in a task of the strand: keeps other nodes out of a directory on a share. `use` is its setting.
  std::function<Result<>(port::Strand&, const std::string& directory, const std::string& use)> lock_on_share{};

  /// Returns the files for a directory of the settings that may be on a share: see port::Shares::files().
  port::Files& any_files() const { return shares ? shares->files() : files; }
  bool on_share(const std::string& path) const { return shares && !shares->locate(path).share.empty(); }
};

}  // namespace ph::node

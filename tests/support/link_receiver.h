// LinkReceiver: the receiving side of a link with its real parts (link server, intake, staging, files, spool) over
// memory, and LinkClient: a peer that sends any frame to it. For tests of hostile and unusual peers.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/coding.h"
#include "codec/event/block.h"
#include "service/link/link_server.h"
#include "support/manual_loop.h"
#include "support/memory_files.h"
#include "support/memory_network.h"
#include "support/memory_store.h"

namespace ph::test {

/// A frame's `packed` of one block, which covers `span` positions.
inline Slice packed_block(const event::Block& block, uint64_t span) {
  std::string packed;
  put_varint(packed, span);
  put_sized(packed, event::encode(block));
  return Slice(std::move(packed));
}

inline event::Block lines_block(std::string category, const event::EventId& id, std::string lines) {
  event::Block block;
  block.category = std::move(category);
  block.id = id;
  block.events = count_newlines(lines);
  block.payload = Slice(std::move(lines));
  return block;
}

struct LinkClient : port::ConnectionHandler {
  void on_open(port::Connection&) override {}
  port::Consumed on_data(port::Connection&, ByteView bytes) override {
    size_t taken = 0;
    for (auto d = link::decode(bytes); d && d->consumed; d = link::decode(bytes.substr(taken))) {
      taken += d->consumed;
      if (auto* frame = std::get_if<link::Frame>(&d->frame)) got.push_back(std::move(*frame));
    }
    return {taken, 0};
  }
  void on_close(port::Connection&, const Error&) override { closed = true; }
  void send(const link::Frame& frame) {
    const link::Encoded e = link::encode(frame);
    connection->send_copy(e.head + std::string(e.body.view()));
  }
  /// The last frame of a kind that came; null: none.
  template <class Frame>
  const Frame* last() const {
    for (auto f = got.rbegin(); f != got.rend(); ++f)
      if (const auto* frame = std::get_if<Frame>(&*f)) return frame;
    return nullptr;
  }
  std::string refusal() const {
    const auto* refuse = last<link::Refuse>();
    return refuse ? refuse->reason : "";
  }

  std::unique_ptr<port::Connection> connection;
  std::vector<link::Frame> got;
  bool closed = false;
};

struct LinkReceiver {
  const NodeId self = Random(2).node_id();
  const port::Endpoint link_at{"127.0.0.1", 3706};
  ManualLoop loop;
  ManualDisk disk{loop};
  MemoryFiles files;
  MemoryStore store;
  MemoryFabric fabric;
  MemoryNetwork network{fabric, loop};
  std::unique_ptr<commit::Committer> committer;
  std::unique_ptr<chunk::FilesSink> sink;
  std::unique_ptr<spool::SegmentLog> log;  // of events that go on to other nodes; null: all go to files
  std::unique_ptr<relay::SeenEvents> seen;
  std::unique_ptr<relay::Peers> peers;  // null: a link without TLS
  std::unique_ptr<relay::CategoryShares> shares;
  std::unique_ptr<relay::Intake> intake;
  std::unique_ptr<relay::Staging> staging;
  std::unique_ptr<relay::LinkServer> server;

  size_t categories_of_a_peer = 5000;
  size_t far_ranges_max = link::ReceiverStreams::kFarRangesMax;

  struct Options {
    bool passes_on = false;
    bool files_behind_log = false;  // the route with a log also leads to files
    bool tls = false;
    std::vector<relay::PeerRule> rules;
  };
  void start(Options options) {
    files.make_directories("/far").value();
    committer = std::make_unique<commit::Committer>(loop, disk, store);
    chunk::FilesSinkOptions sink_options;
    sink_options.dir = "/far/events";
    sink_options.state_directory = "/far/state";
    sink = chunk::FilesSink::open(sink_options, loop, files, store, *committer).value();
    if (options.passes_on)
      log =
          spool::SegmentLog::open({.name = "default", .directory = "/far/spool"}, files, store, loop.random()).value();
    seen = std::make_unique<relay::SeenEvents>(loop, store, *committer);
    seen->load().value();
    if (options.tls) {
      peers = std::make_unique<relay::Peers>(std::move(options.rules), loop, store, *committer);
      peers->load().value();
    }
    shares = std::make_unique<relay::CategoryShares>(categories_of_a_peer, *sink, loop, store);
    shares->load().value();
    relay::IntakeOptions of{.self = self, .site = "fra", .routes = {}, .route_of = {}};
    of.routes.push_back({.name = "default", .log = log.get(), .files = options.files_behind_log});
    of.far_ranges_max = far_ranges_max;
    of.route_of = [](std::string_view) { return 0; };
    of.seen = seen.get();
    of.shares = shares.get();
    of.peers = peers.get();
    intake = std::make_unique<relay::Intake>(std::move(of), loop, store, *committer, sink.get());
    intake->load().value();
    auto staged = spool::SegmentLog::open({.name = "@staged", .directory = "/far/staged"}, files, store, loop.random());
    staging = std::make_unique<relay::Staging>(std::move(staged).value(), 1 << 30, *intake, loop, store, *committer);
    staging->load().value();
    server = std::make_unique<relay::LinkServer>(relay::LinkServerOptions{.bind = link_at,
                                                                          .tls = nullptr,
                                                                          .self = self,
                                                                          .name = "far",
                                                                          .site = "fra",
                                                                          .incarnation = 9,
                                                                          .peers = peers.get()},
                                                 loop, network, *intake, staging.get());
    server->start().value();
  }
  void stop() {
    server.reset();
    staging.reset();
    intake.reset();
    shares.reset();
    peers.reset();
    seen.reset();
    log.reset();
    sink.reset();
    committer.reset();
  }
  void settle(Duration by = std::chrono::seconds(1)) {
    for (int i = 0; i < 10; ++i) loop.advance(by / 10);
  }
  /// Connects with a certificate of that name and sends HELLO as `node`.
  void connect(LinkClient& client, const NodeId& node, const std::string& name,
               port::CertificateRole role = port::CertificateRole::node) {
    fabric.client = {.encrypted = peers != nullptr, .certificate_name = name, .certificate_role = role};
    client.connection = network.connect(link_at, {}, client);
    client.send(link::Hello{.node = node, .name = name, .site = name, .target = "fra", .incarnation = 1});
    settle();
  }
  /// The lines in the files of a category.
  std::string lines(const std::string& category) {
    std::string all;
    for (const std::string& path : files.paths())
      if (path.starts_with("/far/events/" + category + "/" + category + "-")) all += files.content(path);
    return all;
  }
};

}  // namespace ph::test

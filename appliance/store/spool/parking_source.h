// ParkingSource: the events of one target of a log, with its parked queues, as one port::EventSource. It passes each
// call to the LogSource that has the stream, and lets the streams take turns. Event plane's loop.
//
// A receiver can acknowledge a record of the log's tail before it is written here. Such a report waits for the write,
// so cursors, counters and far acknowledgements only ever speak of written records.
#pragma once

#include "store/spool/parked_queues.h"
#include "store/spool/queue_order.h"

namespace ph::spool {

/// Returns the source that has the stream, or else the main one.
inline LogSource& source_of(ParkedQueues& queues, StreamId stream) {
  const auto* const queue = queues.of_stream(stream);
  return queue && queue->source ? *queue->source : queues.main();
}

class ParkingSource final : public port::EventSource {
 public:
  /// May sync. Errors: of the store, file.*, spool.*.
  static Result<std::unique_ptr<ParkingSource>> open(LogSourceOptions options, ParkingContext context);

  // port::EventSource
  const std::string& route() const override { return main().route(); }
  const std::string& target() const override { return main().target(); }
  bool wants_far() const override { return main().wants_far(); }
  bool awaits_far() const override;
  std::vector<port::OpenStream> open_streams() override;
  port::Pulled next(size_t bytes_max) override;
  void on_ready(port::Task ready) override { main().on_ready(std::move(ready)); }
  void will_use(StreamId stream, const std::string& receiver, port::Task durable) override {
    source_of(queues_, stream).will_use(stream, receiver, std::move(durable));
  }
  void answered(const std::string& receiver) override;
  void advanced(StreamId stream, uint64_t settled, uint64_t events, uint64_t duplicates) override;
  void persist_now(port::Task durable) override;
  port::WriteBatch advance_entries(StreamId stream, uint64_t settled, uint64_t events) override {
    port::WriteBatch entries = source_of(queues_, stream).advance_entries(stream, settled, events);
    order.advanced(main());
    return entries;
  }
  void when_written(StreamId stream, uint64_t end, port::Task task) override;
  bool syncs_before_release() const override { return true; }
  void far_advanced(StreamId stream, uint64_t far) override;
  void far_ahead(StreamId stream, uint64_t first, uint64_t last) override;
  void rejected(StreamId stream, uint64_t first, uint64_t last, Slice block, const std::string& reason) override;
  void expired(StreamId stream, uint64_t first, uint64_t last) override;
  void discarded(const NodeId& origin, const std::string& category, uint64_t events) override {
    queues_.count_discarded(origin, category, events);
  }
  void rerouted_unasked(uint64_t events, port::Task durable) override {
    main().rerouted_unasked(events, std::move(durable));
  }
  void renew(StreamId stream) override { source_of(queues_, stream).renew(stream); }
  port::Content compare(StreamId stream, uint64_t end, uint32_t fingerprint) override {
    return source_of(queues_, stream).compare(stream, end, fingerprint);
  }
  std::optional<port::Batch> read_again(StreamId stream, uint64_t from, uint64_t until, size_t bytes_max) override {
    return source_of(queues_, stream).read_again(stream, from, until, bytes_max);
  }
  bool take_back(StreamId stream, uint64_t from) override;
  void resume(StreamId stream) override;
  bool park(StreamId stream, uint64_t first, uint64_t last, const Slice& block,
            const std::string& destination) override {
    return queues_.park(stream, {first, last}, block, destination);
  }
  std::optional<port::ParkedQueue> parked(const std::string& destination) const override;
  std::optional<port::Parking> parking() const override;
  bool publisher_waits() const override;
  bool lacks_space() const override;
  void on_closed(std::move_only_function<void(StreamId)> closed) override { main().on_closed(std::move(closed)); }
  port::TargetCounters counters() const override { return queues_.counters(); }
  Mark mark() const override;

  LogSource& main() const { return queues_.main(); }
  const ParkedQueues& queues() const { return queues_; }
  /// Runs `done` when the cursors are on disk as they are now. Unlike persist_now(), it does not wait for later
  /// changes, which never end under a steady inflow.
  void store_cursors(port::Task done) { queues_.when_durable(std::move(done)); }
  /// Writes all changes for an orderly end. `done` runs when they are durable or have failed.
  void stop(port::Task done);

  QueueOrder order;

 private:
  ParkingSource(LogSourceOptions options, ParkingContext context);
  port::Pulled next_parked(size_t bytes_max);

  const std::function<uint64_t(uint64_t)> first_awaited_;
  const bool keeps_spares_;
  ParkedQueues queues_;
  std::vector<port::Task> delayed_;  // of when_written(), in order; each one checks its position again
  std::shared_ptr<void> watch_;
  bool parked_turn_ = false;
  std::unique_ptr<port::Timer> catching_up_;  // pending: the main stream pauses
  Instant next_catch_up_{};
  mutable uint64_t awaited_ = 0;   // the latest record found whose far acknowledgement is awaited
  mutable uint64_t searched_ = 0;  // end of the last search that found none
};

}  // namespace ph::spool

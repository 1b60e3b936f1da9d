#include "node/received_files.h"

#include <utility>

#include "base/guarded.h"
#include "node/options.h"

namespace ph::node {

Result<std::unique_ptr<ReceivedFiles>> ReceivedFiles::open(const settings::Settings& settings, const Ports& ports,
                                                           Storage& storage) {
  if (!settings.receiver || settings.receiver->dir.empty()) return nullptr;
  std::unique_ptr<ReceivedFiles> out(new ReceivedFiles(ports.loop, storage.committer()));
  chunk::FilesSinkOptions options = files_sink_options(settings, ports.machine);
  if (ports.on_share(options.dir)) {
    options.strand = out->strand_ = &ports.shares->strand("files", port::Patience::endless);
    // It needs no room on the data disk: if the spools have filled that, only these commits can free it.
    out->own_committer_ = std::make_unique<commit::Committer>(*out->strand_, out->strand_->own_disk(), ports.store);
    options.lock = [&ports, &strand = *out->strand_, dir = options.dir] {
      return ports.lock_on_share(strand, dir, "receiver.dir");
    };
    out->reserve_ = &storage.reserve_on_share(options.dir, ports.any_files());
  } else {
    // The directory is made now, so that a failure is reported at the start and not with the first event.
    PH_TRY(ports.files.make_directories(options.dir));
    PH_ASSIGN(out->reserve_, storage.reserve_of(options.dir, ports.any_files()));
  }
  port::Files& files = out->strand_ ? out->strand_->files() : ports.files;
  options.here = {storage.id(), settings.node.name, settings.node.site};
  options.consumers = &storage.consumers();
  options.data_level = [&storage] { return storage.data_level(); };
  options.reserve = out->reserve_;
  PH_ASSIGN(out->sink_, chunk::FilesSink::open(std::move(options), out->loop(), files, ports.store, out->committer()));
  return out;
}

/// A target may be paused between the move of its cursor and its request, so this one waits for its turn.
void ReceivedFiles::after_share_commits(port::Task done) const {
  if (!strand_) return done();
  strand_->post(guarded(alive_, [this, then = std::move(done)]() mutable {
    own_committer_->request(
        {}, {}, [&loop = loop_, last = std::move(then)](const Result<>&) mutable { loop.post(std::move(last)); });
  }));
}

}  // namespace ph::node

// LazyJobs: one thread, which starts with the first job, because most nodes never need it. For one loop.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <utility>

#include "io/job_pool.h"

namespace ph {

class LazyJobs final : public port::JobPool {
 public:
  explicit LazyJobs(size_t waiting_max) : waiting_max_(waiting_max) {}

  bool run(const std::string& source, port::Task job, port::Loop& loop, port::Task done) override {
    if (!pool_) pool_.emplace(1, waiting_max_);
    return pool_->run(source, std::move(job), loop, std::move(done));
  }

 private:
  const size_t waiting_max_;
  std::optional<io::IoJobPool> pool_;
};

}  // namespace ph

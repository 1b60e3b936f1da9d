// Adds rules and bans one by one to an access store over memory. 100,000 must take at most 15 times as long as 10,000.
#include <benchmark/benchmark.h>

#include <string>

#include "base/log.h"
#include "store/access/access_store.h"
#include "support/manual_loop.h"
#include "support/memory_store.h"

namespace {

using namespace ph;  // NOLINT

template <class Add>
void add_entries(benchmark::State& state, const Add& add) {
  log_configure(LogLevel::off, false);
  for (auto _ : state) {
    test::ManualLoop loop;
    test::ManualDisk disk{loop};
    test::MemoryStore memory;
    table::TableStore tables(loop, disk, memory);
    PH_ASSERT(tables.load().has_value(), "an empty store opens");
    security::PolicyPtr policy;  // a worker keeps the previous one, too
    access::AccessStore store(loop, tables, {}, [&policy](const security::PolicyPtr& changed) { policy = changed; });
    for (int64_t i = 0; i < state.range(0); ++i) {
      add(store, "device-" + std::to_string(i));
      loop.run_posted();
    }
    PH_ASSERT(std::cmp_equal(store.rules().size() + store.bans().size(), state.range(0)), "each entry is added");
  }
}

void add_rules(benchmark::State& state) {
  add_entries(state, [](access::AccessStore& store, const std::string& name) {
    store.add_rules({{.username = name, .topics = {{"devices/" + name + "/#"}}}}, [](const Result<uint64_t>&) {});
  });
}

void add_bans(benchmark::State& state) {
  add_entries(state, [](access::AccessStore& store, const std::string& name) {
    store.add_ban({.by = security::BanBy::client_id, .who = name}, [](const Result<>&) {});
  });
}

BENCHMARK(add_rules)->Arg(10'000)->Arg(100'000)->Unit(benchmark::kMillisecond);
BENCHMARK(add_bans)->Arg(10'000)->Arg(100'000)->Unit(benchmark::kMillisecond);

}  // namespace

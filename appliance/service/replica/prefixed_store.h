// PrefixedStore: the records of a store below one prefix, as a store of their own.
#pragma once

#include "port/keyed_store.h"

namespace ph::replica {

inline port::WriteBatch with_prefix(const std::string& prefix, const port::WriteBatch& batch) {
  port::WriteBatch out;
  for (const auto& [key, value] : batch.entries()) value ? out.put(prefix + key, *value) : out.remove(prefix + key);
  return out;
}

class PrefixedStore final : public port::KeyedStore {
 public:
  PrefixedStore(port::KeyedStore& store, std::string prefix) : store_(store), prefix_(std::move(prefix)) {}

  Result<std::optional<std::string>> get(ByteView key) override { return store_.get(full(key)); }
  Result<> scan_from(ByteView prefix, ByteView from, const std::function<bool(ByteView, ByteView)>& visit) override {
    return store_.scan_from(full(prefix), full(from),
                            [&](ByteView key, ByteView value) { return visit(key.substr(prefix_.size()), value); });
  }
  Result<> write(const port::WriteBatch& batch, bool synced) override {
    return store_.write(with_prefix(prefix_, batch), synced);
  }

 private:
  std::string full(ByteView key) const { return std::string(prefix_).append(key); }

  port::KeyedStore& store_;
  const std::string prefix_;
};

}  // namespace ph::replica

// ApiKeys: the API keys by name, a regular table (store/table). Owned by the node's event loop, like the AccessStore.
// Unreadable records stay in the table and are logged. Limit: security::kApiKeysMax.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>

#include "core/security/api_key.h"
#include "port/loop.h"
#include "store/table/table_store.h"

namespace ph::access {

class ApiKeys {
 public:
  using Done = std::move_only_function<void(Result<>)>;
  using Keys = std::map<std::string, security::ApiKey, std::less<>>;

  ApiKeys(port::Loop& loop, table::TableStore& tables);
  ApiKeys(const ApiKeys&) = delete;
  ApiKeys& operator=(const ApiKeys&) = delete;

  /// Errors: access.exists, access.full, access.invalid, and those of the store.
  void add(std::string name, security::ApiKey key, Done done);
  /// `edit` changes a copy of the present key, or returns an error.
  void change(const std::string& name, std::function<Result<>(security::ApiKey&)> edit, Done done);
  /// Errors: access.not_found, and those of the store.
  void remove(const std::string& name, Done done);

  const Keys& all() const { return keys_; }
  /// Returns null if there is no such key, or if it is disabled or has expired.
  const security::ApiKey* find(ByteView name) const;

 private:
  void read(const std::string& key);

  port::Loop& loop_;
  table::TableStore& tables_;
  Keys keys_;
  std::shared_ptr<void> watch_;
};

}  // namespace ph::access

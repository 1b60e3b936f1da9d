#include "store/access/api_keys.h"

#include "base/log.h"
#include "core/security/password.h"
#include "core/security/records.h"
#include "store/access/access_store.h"

namespace ph::access {

ApiKeys::ApiKeys(port::Loop& loop, port::DiskQueue& disk, port::KeyedStore& store)
    : loop_(loop), disk_(disk), store_(store) {}

ApiKeys::~ApiKeys() {
  *alive_ = false;
}

Result<> ApiKeys::load() {
  return store_.scan(security::kApiKeyPrefix, [&](ByteView key, ByteView value) {
    auto found = security::decode_api_key(value);
    if (found)
      keys_.emplace(std::string(key.substr(security::kApiKeyPrefix.size())), std::move(*found));
    else
      log_error("access_record_unreadable", {{"kind", "api key"}, {"error", found.error().to_string()}});
    return true;
  });
}

const security::ApiKey* ApiKeys::find(ByteView name) const {
  const auto found = keys_.find(name);
  return found != keys_.end() && found->second.valid_at(loop_.wall_now()) ? &found->second : nullptr;
}

void ApiKeys::add(std::string name, security::ApiKey key, Done done) {
  if (!security::username_valid(name)) return done(fail(errors::invalid, "no valid name of a key"));
  if (key.description.size() > security::kApiKeyTextMax)
    return done(fail(errors::invalid, "the description is too long"));
  if (keys_.contains(name) || adding_.contains(name)) return done(fail(errors::exists, "API key " + name));
  if (keys_.size() + adding_.size() >= security::kApiKeysMax) return done(fail(errors::full, "too many API keys"));
  port::WriteBatch batch;
  batch.put(security::api_key_key(name), encode(key));
  adding_.insert(name);
  commit(
      std::move(batch), [this, name, key = std::move(key)]() mutable { keys_.insert_or_assign(name, std::move(key)); },
      [this, name, done = std::move(done)](Result<> outcome) mutable {
        adding_.erase(name);
        done(std::move(outcome));
      });
}

void ApiKeys::remove(const std::string& name, Done done) {
  if (!keys_.contains(name)) return done(fail(errors::not_found, "API key " + name));
  port::WriteBatch batch;
  batch.remove(security::api_key_key(name));
  commit(std::move(batch), [this, name] { keys_.erase(name); }, std::move(done));
}

void ApiKeys::commit(port::WriteBatch batch, port::Task apply, Done done) {
  auto outcome = std::make_shared<Result<>>();
  disk_.run([this, batch = std::move(batch), outcome] { *outcome = store_.write(batch, true); },
            [alive = alive_, outcome, apply = std::move(apply), done = std::move(done)]() mutable {
              if (!*alive) return;
              if (*outcome)
                apply();
              else
                log_error("access_change_failed", {{"error", outcome->error().to_string()}});
              done(std::move(*outcome));
            });
}

}  // namespace ph::access

#include "host/archive/records.h"

#include <array>
#include <filesystem>
#include <span>

#include "base/coding.h"
#include "base/hex.h"
#include "base/log.h"
#include "base/number_text.h"
#include "base/stored_records.h"
#include "host/archive/archive.h"
#include "host/helper/durable_file.h"
#include "port/files.h"
#include "service/admin/error_json.h"

namespace ph::host {
namespace {

namespace fs = std::filesystem;

constexpr std::array<std::string_view, 2> kPrefixes = {stored::kLastingRows, stored::prefix("retained_message")};
constexpr size_t kKeysInBatch = 10'000;

bool is_backed_up(ByteView key) {
  return std::ranges::any_of(kPrefixes, [&](std::string_view prefix) { return key.starts_with(prefix); });
}

Result<> remove_records(port::KeyedStore& store) {
  for (const std::string_view prefix : kPrefixes)
    for (bool more = true; more;) {
      port::WriteBatch batch;
      PH_TRY(store.scan(prefix, [&](ByteView key, ByteView) {
        batch.remove(std::string(key));
        return batch.entries().size() < kKeysInBatch;
      }));
      more = batch.entries().size() == kKeysInBatch;
      if (!batch.empty()) PH_TRY(store.write(batch, true));
    }
  return {};
}

Result<> file_failure(const fs::path& path, const std::error_code& why) {
  return fail(port::file_errors::failed, path.string() + ": " + why.message(), why.value());
}

Result<> keep_page(const std::string& data_dir, uint64_t number, ByteView records) {
  PH_TRY(for_each_record(records, [](ByteView, ByteView) {}));
  const fs::path directory = data_dir + "/restore.new";
  std::error_code failed;
  if (number == 1) fs::remove_all(directory, failed);
  if (!failed) fs::create_directory(directory, failed);
  if (!failed) fs::permissions(directory, fs::perms::owner_all, failed);
  if (failed) return file_failure(directory, failed);
  const std::string path = (directory / std::to_string(number)).string();
  return replace_file(path, records, {0600, rights_of(data_dir).user, rights_of(data_dir).group});
}

Result<> use_pages(const std::string& data_dir) {
  std::error_code failed;
  fs::remove_all(waiting_restore(data_dir), failed);
  if (!failed) fs::rename(data_dir + "/restore.new", waiting_restore(data_dir), failed);
  if (failed) return file_failure(data_dir + "/restore.new", failed);
  return sync_directory(data_dir);
}

Result<RecordsPage> read_page(port::KeyedStore& store, std::string_view from,
                              std::span<const std::string_view> prefixes) {
  RecordsPage out;
  for (const std::string_view prefix : prefixes) {
    if (!from.empty() && !from.starts_with(prefix)) continue;  // earlier pages have this part
    const std::string first(from.empty() ? prefix : from);
    from = {};
    PH_TRY(store.scan_from(prefix, first, [&](ByteView key, ByteView value) {
      if (!out.records.empty() && out.records.size() + value.size() > kBackupPageBytes) {
        out.next = key;
        return false;
      }
      put_sized(out.records, key);
      put_sized(out.records, value);
      return true;
    }));
    if (!out.next.empty()) break;
  }
  return out;
}

}  // namespace

Result<> for_each_record(ByteView records, const std::function<void(ByteView key, ByteView value)>& visit) {
  Reader in(records);
  while (!in.at_end()) {
    const ByteView key = in.sized();
    const ByteView value = in.sized();
    if (!in.ok() || !is_backed_up(key)) return fail(archive_errors::damaged, "the records cannot be read");
    visit(key, value);
  }
  return {};
}

std::optional<std::string> key_of_hex(std::string_view text) {
  const auto key = from_hex(text);
  return key && (key->empty() || is_backed_up(*key)) ? key : std::nullopt;
}

Result<RecordsPage> read_records(port::KeyedStore& store, std::string_view from) {
  return read_page(store, from, kPrefixes);
}

std::string waiting_restore(const std::string& data_dir) {
  return data_dir + "/restore";
}

Result<> keep_lasting_rows(port::KeyedStore& store, const std::string& data_dir) {
  std::string from;
  for (uint64_t number = 1; number == 1 || !from.empty(); ++number) {
    PH_ASSIGN(RecordsPage page, read_page(store, from, {&stored::kLastingRows, 1}));
    PH_TRY(keep_page(data_dir, number, page.records));
    from = std::move(page.next);
  }
  return use_pages(data_dir);
}

Result<> drop_waiting_messages(const std::string& data_dir) {
  for (uint64_t number = 1;; ++number) {
    const std::string path = waiting_restore(data_dir) + "/" + std::to_string(number);
    PH_ASSIGN(const auto records, read_if_present(path, kArchiveEntryMax));
    if (!records) return {};
    std::string lasting;
    PH_TRY(for_each_record(*records, [&](ByteView key, ByteView value) {
      if (!key.starts_with(stored::kLastingRows)) return;
      put_sized(lasting, key);
      put_sized(lasting, value);
    }));
    if (lasting.size() != records->size()) PH_TRY(replace_file(path, lasting, rights_of(path)));
  }
}

std::string encode(const RecordsPage& page) {
  std::string out;
  put_sized(out, page.next);
  return out + page.records;
}

Result<RecordsPage> decode_records_page(std::string_view bytes) {
  Reader in(bytes);
  RecordsPage out;
  out.next = in.sized();
  if (!in.ok()) return fail(archive_errors::damaged, "the node's answer is not a page of records");
  out.records = in.rest();
  PH_TRY(for_each_record(out.records, [](ByteView, ByteView) {}));
  return out;
}

Result<> replace_records(port::KeyedStore& store, const std::string& data_dir, bool is_member) {
  const fs::path directory = waiting_restore(data_dir);
  std::error_code failed;
  if (!fs::is_directory(directory, failed)) return {};
  if (is_member) {
    log_error("restore_discarded", {{"reason", "the node has become a member of a cluster before this start"}});
    fs::remove_all(directory, failed);
    return failed ? file_failure(directory, failed) : sync_directory(data_dir);
  }
  PH_TRY(remove_records(store));
  size_t count = 0;
  for (uint64_t number = 1;; ++number) {
    const auto records = read_file((directory / std::to_string(number)).string(), kArchiveEntryMax);
    if (!records && records.error().code == port::file_errors::not_found) break;
    if (!records) return std::unexpected(records.error());
    port::WriteBatch batch;
    const auto read = for_each_record(
        *records, [&](ByteView key, ByteView value) { batch.put(std::string(key), std::string(value)); });
    // Their checksum was right when they came. The node must start with the others.
    if (!read) log_error("restore_incomplete", {{"page", number}, {"error", read.error().to_string()}});
    if (!batch.empty()) PH_TRY(store.write(batch, true));
    count += batch.entries().size();
  }
  fs::remove_all(directory, failed);
  if (failed) return file_failure(directory, failed);
  log_info("backup_restored", {{"records", count}});
  return sync_directory(data_dir);
}

/// Returns true after it has responded with the refusal.
bool BackupApi::refuses_restore(const http::ExchangePtr& exchange) const {
  if (!is_member_()) return false;
  constexpr const char* kText =
      "the node is a member of a cluster, whose users and rules would replace those of the backup. To replace a lost "
      "member, start it with its configuration and an empty data directory. To restore the whole cluster from backup, "
      "run `posthouse cluster leave` on each node, then `restore` and `cluster init` on one, and "
      "`cluster join --discard` on the invited others";
  exchange->respond(409, admin::error_json("CONFLICT", kText));
  return true;
}

/// Runs the job on the disk thread, then responds.
void BackupApi::run(const http::ExchangePtr& exchange, std::move_only_function<Result<http::Response>()> job) {
  const auto result = std::make_shared<Result<http::Response>>();
  disk_.run([result, job = std::move(job)]() mutable { *result = job(); },
            [exchange, result] {
              if (*result) return exchange->respond(std::move(**result));
              const Error& why = result->error();
              const bool caller = why.code == archive_errors::damaged;
              exchange->respond(caller ? 400 : 500,
                                admin::error_json(caller ? "BAD_REQUEST" : "INTERNAL_ERROR", why.to_string()));
            });
}

void BackupApi::add_routes(http::Router& router) {
  const std::string path(kBackupPath);
  router.add({.method = "GET",
              .path = path,
              .role = http::Role::owner,
              .handler =
                  [this](const http::ExchangePtr& exchange) {
                    const std::string* from = exchange->query().find("from");
                    const auto key = key_of_hex(from ? *from : "");
                    if (!key) return admin::refuse_request(exchange, "`from` is not a key");
                    run(exchange, [this, key = *key]() -> Result<http::Response> {
                      PH_ASSIGN(const RecordsPage page, read_records(store_, key));
                      return http::Response{.body = encode(page),
                                            .fields = {{"Content-Type", "application/octet-stream"}}};
                    });
                  },
              .help = {.summary = "Returns a page of the users, rules, bans and retained messages, for a backup.",
                       .query = {{"from", "string", "First key of the page, in hexadecimal."}},
                       .shape = http::Shape::text,
                       .media = "application/octet-stream"}});
  router.add({.method = "POST",
              .path = path + "/pages/{number}",
              .role = http::Role::owner,
              .handler =
                  [this](const http::ExchangePtr& exchange) {
                    if (refuses_restore(exchange)) return;
                    const uint32_t number = parse_number<uint32_t>(exchange->parameter("number")).value_or(0);
                    if (number == 0) return admin::refuse_request(exchange, "pages have numbers from 1 on");
                    run(exchange, [this, number, exchange]() -> Result<http::Response> {
                      PH_TRY(keep_page(data_dir_, number, exchange->body()));
                      return http::Response{.status = 204};
                    });
                  },
              .help = {.summary = "Keeps a page of a backup until it is restored. Page 1 removes earlier ones."},
              .body_max = kArchiveEntryMax});
  router.add({.method = "POST",
              .path = path + "/restore",
              .role = http::Role::owner,
              .handler =
                  [this](const http::ExchangePtr& exchange) {
                    if (refuses_restore(exchange)) return;
                    run(exchange, [this]() -> Result<http::Response> {
                      PH_TRY(use_pages(data_dir_));
                      return http::Response{.status = 204};
                    });
                  },
              .help = {.summary = "Lets the next start of the node replace its records by the kept pages."}});
}

}  // namespace ph::host

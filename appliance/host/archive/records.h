// Records of the store that belong to a backup: users, access rules, bans and other access data (x/), and retained
// messages (m/r/). They stay in the format of the store, which every later version can read (store/docs).
//
// A backup reads them in pages from the running node. A restore sends the pages to the node, which keeps them in
// <data_dir>/restore.new. After the last page, the directory is renamed to `restore`, and the next start replaces the
// records of the store by those in it. A crash at any step leaves the old records or repeats the replacement.
//
//   page: sized(first key of the next page; empty: this is the last one), then records
//   records: for each one sized(key) sized(value)
#pragma once

#include <string>
#include <string_view>

#include "port/keyed_store.h"
#include "port/loop.h"
#include "service/http/router.h"

namespace ph::host {

inline constexpr std::string_view kBackupPath = "/api/v5/backup";
inline constexpr size_t kBackupPageBytes = 4UL << 20;  // a page with one record may be larger

struct RecordsPage {
  std::string next;  // key; empty: there are no more
  std::string records;
};

/// Returns the key that the hexadecimal digits name; nullopt if no record of a backup can have it. Empty: the first
/// one.
std::optional<std::string> key_of_hex(std::string_view text);
/// Returns the records from the key `from` on; empty: from the first one.
Result<RecordsPage> read_records(port::KeyedStore& store, std::string_view from);
std::string encode(const RecordsPage& page);
/// Errors: archive.damaged.
Result<RecordsPage> decode_records_page(std::string_view bytes);

/// Calls `visit(key, value)` for each record of a page. Errors: archive.damaged.
Result<> for_each_record(ByteView records, const std::function<void(ByteView key, ByteView value)>& visit);

/// Returns the directory of a restore that waits for the next start.
std::string waiting_restore(const std::string& data_dir);
/// Makes such a restore of the store's own users, rules and bans, without retained messages. The store can then be
/// deleted.
Result<> keep_lasting_rows(port::KeyedStore& store, const std::string& data_dir);
/// Removes the retained messages from a restore that waits. After a power cut, another call completes the work.
Result<> drop_waiting_messages(const std::string& data_dir);

/// Performs a restore that waits in the data directory. Call it before other parts read the store. `is_member`: the
/// node has entered a cluster meanwhile, so the restore is discarded.
Result<> replace_records(port::KeyedStore& store, const std::string& data_dir, bool is_member = false);

/// The part of the HTTP API for backups. Only root and the user of the node may use it, because records have secrets.
///   GET  /api/v5/backup?from=KEY      a page; KEY in hexadecimal
///   POST /api/v5/backup/pages/N       keeps records; N = 1 begins
///   POST /api/v5/backup/restore       the next start uses the records
class BackupApi {
 public:
  /// `is_member` returns whether the tables of the node belong to a cluster, which would replace restored records.
  BackupApi(port::DiskQueue& disk, port::KeyedStore& store, std::string data_dir, std::function<bool()> is_member)
      : disk_(disk), store_(store), data_dir_(std::move(data_dir)), is_member_(std::move(is_member)) {}
  /// Requires that this object outlives the router's requests.
  void add_routes(http::Router& router);

 private:
  bool refuses_restore(const http::ExchangePtr& exchange) const;
  void run(const http::ExchangePtr& exchange, std::move_only_function<Result<http::Response>()> job);

  port::DiskQueue& disk_;
  port::KeyedStore& store_;
  const std::string data_dir_;
  const std::function<bool()> is_member_;
};

}  // namespace ph::host

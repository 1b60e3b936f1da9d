#include "service/members/record_file.h"

namespace ph::members {

Result<Record> read_record(port::Files& files, const std::string& data_dir) {
  const std::string path = record_path(data_dir);
  auto file = files.open(path, port::OpenMode::read);
  if (!file && file.error().code == port::file_errors::not_found) return Record{};
  if (!file) return std::unexpected(file.error());
  std::string bytes(kRecordBytesMax, '\0');
  PH_ASSIGN(const size_t size, (*file)->read_at(0, bytes.data(), bytes.size()));
  auto record = decode_record(ByteView(bytes).substr(0, size));
  if (!record) record.error().detail = path + ": " + record.error().detail + "; without it, the node can join again";
  return record;
}

Result<> write_record(port::Files& files, const std::string& data_dir, const Record& record) {
  const std::string path = record_path(data_dir), fresh = path + ".new";
  PH_ASSIGN(const auto file, files.open(fresh, port::OpenMode::write_create));
  PH_TRY(file->truncate(0));
  PH_TRY(file->write_at(0, encode(record)));
  PH_TRY(file->sync());
  PH_TRY(files.rename(fresh, path));
  return files.sync_directory(data_dir + "/" + kDirectoryName);
}

}  // namespace ph::members

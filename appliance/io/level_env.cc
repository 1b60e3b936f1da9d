#include "io/level_env.h"

#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <memory>

#include "io/data_level_marker.h"
#include "io/posix_files.h"

namespace ph::io {
namespace {

class ReadFile final : public leveldb::RandomAccessFile {
 public:
  explicit ReadFile(std::unique_ptr<port::File> file) : file_(std::move(file)) {}
  leveldb::Status Read(uint64_t offset, size_t size, leveldb::Slice* result, char* scratch) const override {
    auto got = file_->read_at(offset, scratch, size);
    *result = leveldb::Slice(scratch, got.value_or(0));
    return got ? leveldb::Status::OK() : leveldb::Status::IOError(got.error().detail);
  }

 private:
  std::unique_ptr<port::File> file_;
};

leveldb::Status with_mode(leveldb::Status made, const std::string& name, mode_t mode) {
  if (made.ok() && ::chmod(name.c_str(), mode) != 0) return leveldb::Status::IOError(name, std::strerror(errno));
  return made;
}

}  // namespace

bool LevelEnv::FileExists(const std::string& name) {
  const auto path = leveldb_path(name);
  return !path || ::access(path->c_str(), F_OK) == 0 || (errno != ENOENT && errno != ENOTDIR);
}

leveldb::Status LevelEnv::NewSequentialFile(const std::string& name, leveldb::SequentialFile** file) {
  const auto path = leveldb_path(name);
  return path ? target()->NewSequentialFile(*path, file) : leveldb::Status::IOError(path.error().detail);
}

leveldb::Status LevelEnv::RenameFile(const std::string& from, const std::string& to) {
  const auto source = leveldb_path(from), destination = leveldb_path(to);
  if (!source || !destination) return leveldb::Status::IOError((source ? destination : source).error().detail);
  return target()->RenameFile(*source, *destination);
}

leveldb::Status LevelEnv::NewRandomAccessFile(const std::string& name, leveldb::RandomAccessFile** file) {
  *file = nullptr;
  auto opened = PosixFiles().open(name, port::OpenMode::read);
  if (!opened && opened.error().code == port::file_errors::not_found)
    return leveldb::Status::NotFound(opened.error().detail);
  if (!opened) return leveldb::Status::IOError(opened.error().detail);
  *file = new ReadFile(std::move(*opened));
  return leveldb::Status::OK();
}

leveldb::Status LevelEnv::GetChildren(const std::string& directory, std::vector<std::string>* names) {
  names->clear();
  auto entries = PosixFiles().list(directory);
  if (!entries) return leveldb::Status::IOError(directory, entries.error().detail);
  for (auto& entry : *entries) names->push_back(std::move(entry.name));
  return leveldb::Status::OK();
}

leveldb::Status LevelEnv::NewWritableFile(const std::string& name, leveldb::WritableFile** file) {
  return with_mode(target()->NewWritableFile(name, file), name, 0600);
}
leveldb::Status LevelEnv::NewAppendableFile(const std::string& name, leveldb::WritableFile** file) {
  return with_mode(target()->NewAppendableFile(name, file), name, 0600);
}
leveldb::Status LevelEnv::NewLogger(const std::string& name, leveldb::Logger** logger) {
  const auto path = leveldb_path(name);
  if (!path) return leveldb::Status::IOError(path.error().detail);
  return with_mode(target()->NewLogger(*path, logger), *path, 0600);
}
leveldb::Status LevelEnv::LockFile(const std::string& name, leveldb::FileLock** lock) {
  return with_mode(target()->LockFile(name, lock), name, 0600);
}
leveldb::Status LevelEnv::CreateDir(const std::string& name) {
  return with_mode(target()->CreateDir(name), name, 0700);
}

}  // namespace ph::io

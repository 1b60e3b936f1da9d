#include "host/update/source.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <deque>
#include <fstream>
#include <optional>
#include <thread>
#include <vector>

#include "base/backoff.h"
#include "base/log.h"
#include "host/helper/descriptor.h"
#include "io/child_process.h"
#include "io/random_seed.h"

namespace ph::update {
namespace {

constexpr size_t kSkipPiece = 256UL * 1024;
constexpr int kCurlNoRange = 33;  // the server cannot continue in the middle of a file
constexpr int kCurlTooLarge = 63;
/// Ranges for one run of curl, which sends their requests over one connection.
constexpr size_t kRangesAtOnce = 256;
/// curl also applies its limit of the size to the page of a redirect.
constexpr uint64_t kRedirectPageMax = 64UL * 1024;

/// The selected ranges that have not been read yet.
using Selection = std::deque<Range>;

std::span<char> within_range(const Selection& ranges, std::span<char> into) {
  return into.first(std::min<uint64_t>(into.size(), ranges.front().bytes));
}

void consume(Selection& ranges, size_t count) {
  ranges.front().offset += count;
  ranges.front().bytes -= count;
  if (ranges.front().bytes == 0) ranges.pop_front();
}

Result<size_t> read_some(int descriptor, std::span<char> into) {
  for (;;) {
    const ssize_t count = ::read(descriptor, into.data(), into.size());
    if (count >= 0) return static_cast<size_t>(count);
    if (errno != EINTR) return fail_errno(source_errors::failed, "read", errno);
  }
}

class FileSource final : public UpdateSource {
 public:
  FileSource(host::Descriptor file, bool named) : file_(std::move(file)), named_(named) {}
  Result<size_t> read(std::span<char> into) override {
    if (!selected_) return read_some(file_.get(), into);
    if (selected_->empty()) return 0UL;
    if (::lseek(file_.get(), static_cast<off_t>(selected_->front().offset), SEEK_SET) < 0)
      return fail_errno(source_errors::failed, "lseek", errno);
    PH_ASSIGN(const size_t count, read_some(file_.get(), within_range(*selected_, into)));
    consume(*selected_, count);
    return count;
  }
  bool can_select() const override { return named_ && ::lseek(file_.get(), 0, SEEK_CUR) >= 0; }
  void select(std::vector<Range> ranges) override { selected_.emplace(ranges.begin(), ranges.end()); }
  Result<> skip(uint64_t count) override {
    if (::lseek(file_.get(), static_cast<off_t>(count), SEEK_CUR) >= 0) return {};
    std::string buffer(kSkipPiece, '\0');
    while (count > 0) {
      PH_ASSIGN(const size_t got, read({buffer.data(), std::min<uint64_t>(count, buffer.size())}));
      if (got == 0) return fail(source_errors::failed, "the update ends early");
      count -= got;
    }
    return {};
  }

 private:
  host::Descriptor file_;
  bool named_;  // standard input cannot be opened again at its beginning
  std::optional<Selection> selected_;
};

void add_request(std::vector<std::string>& curl, const std::string& address) {
  curl.insert(curl.end(), {"--fail", "--silent", "--show-error", "--location", "--proto", "=http,https",
                           "--connect-timeout", "20", "--speed-limit", "1", "--speed-time", "60", "--url", address});
}

std::vector<std::string> curl_from(const std::string& address, uint64_t position) {
  std::vector<std::string> curl{"curl"};
  if (position > 0) curl.insert(curl.end(), {"--continue-at", std::to_string(position)});
  add_request(curl, address);
  return curl;
}

/// Requests the first ranges, each on its own, because object stores refuse several in one request. curl does not
/// check that an answer is a range, but the limit of the size refuses a whole file.
std::vector<std::string> curl_of_ranges(const std::string& address, const Selection& ranges) {
  std::vector<std::string> curl{"curl", "--fail-early"};
  for (size_t i = 0; i < std::min(ranges.size(), kRangesAtOnce); ++i) {
    const auto [offset, bytes] = ranges[i];
    if (i > 0) curl.emplace_back("--next");
    curl.insert(curl.end(), {"--range", std::to_string(offset) + "-" + std::to_string(offset + bytes - 1),
                             "--max-filesize", std::to_string(std::max(bytes, kRedirectPageMax))});
    add_request(curl, address);
  }
  return curl;
}

/// One run of curl, which writes to a pipe.
class Transfer {
 public:
  Result<> start(const std::vector<std::string>& arguments) {
    PH_ASSIGN(io::Pipe pipe, io::make_pipe(source_errors::failed));
    const io::ChildOptions how{.output = pipe.in.get(), .environment = download_environment(kDownloadEnvironment)};
    PH_ASSIGN(auto child, io::ChildProcess::start(arguments, how, source_errors::failed));
    child_.emplace(std::move(child));
    output_ = std::move(pipe.out);
    return {};
  }

  bool running() const { return child_.has_value(); }
  Result<size_t> read(std::span<char> into) { return read_some(output_.get(), into); }

  void stop() { child_.reset(); }

  /// Waits for the end of curl and returns its exit code.
  int finish() {
    const int exit = child_->wait().code;
    stop();
    return exit;
  }

 private:
  host::Descriptor output_;
  std::optional<io::ChildProcess> child_;
};

class DownloadSource final : public UpdateSource {
 public:
  explicit DownloadSource(std::string address) : address_(std::move(address)) {}

  Result<size_t> read(std::span<char> into) override {
    for (;;) {
      if (selected_ && selected_->empty()) return 0UL;
      const bool fresh = !transfer_.running();
      if (fresh) PH_TRY(connect());
      PH_ASSIGN(const size_t count, transfer_.read(selected_ ? within_range(*selected_, into) : into));
      if (count > 0) {
        attempts_ = 0;
        position_ += count;
        if (selected_) consume(*selected_, count);
        return count;
      }
      const int exit = transfer_.finish();
      if (exit == 0 && selected_ && !fresh) continue;
      if (exit == 0) return 0UL;
      if (exit == kCurlTooLarge) return fail(source_errors::no_ranges, address_ + ": the server ignores ranges");
      if (exit == kCurlNoRange && ranges_) {
        ranges_ = false;
        continue;
      }
      if (position_ == 0 || ++attempts_ >= kDownloadAttemptsMax)
        return fail(source_errors::failed, address_ + ": curl ended with exit code " + std::to_string(exit));
      log_info("download_interrupted", {{"address", address_}, {"position", position_}});
      std::this_thread::sleep_for(Backoff{2s, 18s}.delay(attempts_, random_));
    }
  }

  /// Ends the transfer; the next read() asks the server for the new position.
  Result<> skip(uint64_t count) override {
    if (count == 0) return {};
    position_ += count;
    transfer_.stop();
    return {};
  }

  bool can_select() const override { return true; }
  void select(std::vector<Range> ranges) override {
    selected_.emplace(ranges.begin(), ranges.end());
    transfer_.stop();
  }

 private:
  /// Starts a transfer at position_. A server without ranges sends the file from its beginning, which is then dropped.
  Result<> connect() {
    if (selected_) return transfer_.start(curl_of_ranges(address_, *selected_));
    PH_TRY(transfer_.start(curl_from(address_, ranges_ ? position_ : 0)));
    std::string buffer(kSkipPiece, '\0');
    for (uint64_t left = ranges_ ? 0 : position_; left > 0;) {
      PH_ASSIGN(const size_t got, transfer_.read({buffer.data(), std::min<uint64_t>(left, buffer.size())}));
      if (got == 0) break;  // read() finds the reason
      left -= got;
    }
    return {};
  }

  std::string address_;
  uint64_t position_ = 0;
  unsigned attempts_ = 0;
  Random random_{io::random_seed()};
  bool ranges_ = true;
  std::optional<Selection> selected_;
  Transfer transfer_;
};

}  // namespace

std::vector<std::string> download_environment(const std::string& file) {
  std::vector<std::string> out;
  for (char** variable = environ; *variable; ++variable) out.emplace_back(*variable);
  std::ifstream lines(file);
  for (std::string line; std::getline(lines, line);) {
    const std::string name = line.substr(0, line.find('=') + 1);
    if (!name.empty() && name != "=" && !name.starts_with('#') && !::getenv(name.substr(0, name.size() - 1).c_str()))
      out.push_back(line);
  }
  return out;
}

Result<std::unique_ptr<UpdateSource>> UpdateSource::open(const std::string& place) {
  if (place.starts_with("http://") || place.starts_with("https://")) return std::make_unique<DownloadSource>(place);
  const int descriptor =
      place == "-" ? ::fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 3) : ::open(place.c_str(), O_RDONLY | O_CLOEXEC);
  if (descriptor < 0) return fail_errno(source_errors::failed, place, errno);
  return std::make_unique<FileSource>(host::Descriptor(descriptor), place != "-");
}

}  // namespace ph::update

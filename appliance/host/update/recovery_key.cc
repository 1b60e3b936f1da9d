#include "host/update/recovery_key.h"

#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <fstream>
#include <set>
#include <vector>

#include "host/helper/descriptor.h"
#include "host/update/data_partition.h"

namespace ph::update {
namespace {

constexpr std::string_view kKeyLetters = "cbdefghijklnrtuv";  // the same on most keyboard layouts
constexpr size_t kKeyLength = 64, kKeyGroup = 8;
constexpr size_t kTypedMax = 1024;

struct Terminal {
  host::Descriptor device;
  std::string typed;
};

std::vector<Terminal> open_consoles() {
  std::vector<Terminal> out;
  std::set<std::string> names{"tty0"};  // no console of the kernel if ARM64 firmware names a serial one
  std::ifstream active("/sys/class/tty/console/active");
  for (std::string name; active >> name;) names.insert(name);
  for (const std::string& name : names)
    if (host::Descriptor device(::open(("/dev/" + name).c_str(), O_RDWR | O_NOCTTY | O_NONBLOCK | O_CLOEXEC));
        device.open())
      out.push_back({std::move(device), {}});
  return out;
}

void print(const std::vector<Terminal>& terminals, std::string_view text) {
  // A terminal that does not take the text is not in use.
  for (const Terminal& t : terminals) static_cast<void>(::write(t.device.get(), text.data(), text.size()) < 0);
}

}  // namespace

std::string normal_recovery_key(std::string_view typed) {
  std::string out;
  size_t letters = 0;
  for (const char c : typed) {
    if (c == '-' || c == ' ' || c == '\r' || c == '\t') continue;
    const char letter = c >= 'A' && c <= 'Z' ? static_cast<char>(c + ('a' - 'A')) : c;
    if (!kKeyLetters.contains(letter)) return {};
    if (letters > 0 && letters % kKeyGroup == 0) out += '-';
    out += letter;
    ++letters;
  }
  return letters == kKeyLength ? out : std::string();
}

Result<std::string> ask_recovery_key(std::string_view question, Duration patience) {
  std::vector<Terminal> terminals = open_consoles();
  print(terminals, question);
  for (;;) {
    std::vector<pollfd> events;
    for (const Terminal& t : terminals) events.push_back({t.device.get(), POLLIN, 0});
    const int ready = ::poll(events.data(), events.size(),
                             static_cast<int>(std::chrono::duration_cast<std::chrono::milliseconds>(patience).count()));
    if (ready < 0 && errno == EINTR) continue;
    if (ready <= 0) return fail(data_errors::locked, "no recovery key was entered");
    for (size_t i = terminals.size(); i-- > 0;) {
      if (events[i].revents == 0) continue;
      Terminal& t = terminals[i];
      std::array<char, 256> piece{};
      const ssize_t count = ::read(t.device.get(), piece.data(), piece.size());
      if (count <= 0) {
        if (count == 0 || (errno != EAGAIN && errno != EINTR))
          terminals.erase(terminals.begin() + static_cast<long>(i));
        continue;
      }
      t.typed.append(piece.data(), static_cast<size_t>(count));
      if (t.typed.size() > kTypedMax) t.typed.clear();  // noise on a serial line
      const size_t end = t.typed.find('\n');
      if (end == std::string::npos) continue;
      if (std::string key = normal_recovery_key(std::string_view(t.typed).substr(0, end)); !key.empty()) return key;
      t.typed.clear();
      print(terminals, "A recovery key has 8 groups of 8 letters. " + std::string(question));
    }
  }
}

}  // namespace ph::update

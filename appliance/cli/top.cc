// `posthouse top`: a live view of links, queues, rates and alarms, also over SSH. It uses the alternate screen of the
// terminal, and restores the terminal when it ends, is interrupted or stopped.
#include <fmt/core.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <csignal>
#include <cstdio>
#include <memory>

#include "cli/cli.h"
#include "cli/node.h"
#include "cli/verbs.h"
#include "core/settings/units.h"
#include "io/api_client.h"
#include "io/clock.h"
#include "io/write_all.h"
#include "service/admin/top.h"

namespace ph::cli {
namespace {

constexpr Duration kTopTimeout = 2s;
constexpr Duration kOnceInterval = 1s;  // between the two documents of a single frame

struct TopOptions : NodeOptions {
  bool once = false;
  std::string interval = "2s";
};

// --- the terminal. Signal handlers use these functions, so they call only async-signal-safe ones.

termios input_before{};
bool input_changed = false;

/// Keys arrive one by one, and are not printed. Ctrl-C and Ctrl-Z still send signals.
void enter_screen() {
  if (::tcgetattr(STDIN_FILENO, &input_before) == 0) {
    termios keys = input_before;
    keys.c_lflag &= ~static_cast<tcflag_t>(ECHO | ICANON);
    input_changed = ::tcsetattr(STDIN_FILENO, TCSANOW, &keys) == 0;
  }
  io::write_all(STDOUT_FILENO, "\x1b[?1049h\x1b[?25l");  // alternate screen, no cursor
}

void leave_screen() {
  io::write_all(STDOUT_FILENO, "\x1b[?25h\x1b[?1049l");
  if (input_changed) ::tcsetattr(STDIN_FILENO, TCSANOW, &input_before);
}

void end_by_signal(int number) {
  leave_screen();
  std::signal(number, SIG_DFL);
  ::raise(number);  // arrives when the handler returns
}

void stop_by_signal(int) {
  leave_screen();
  ::raise(SIGSTOP);
  enter_screen();
}

void on_resize(int) {}  // ends the wait for a key, so that the frame is drawn again

/// Occupies the terminal during its life.
class Screen {
 public:
  Screen() {
    enter_screen();
    for (const int number : {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGPIPE}) std::signal(number, end_by_signal);
    std::signal(SIGTSTP, stop_by_signal);
    std::signal(SIGWINCH, on_resize);
  }
  ~Screen() {
    for (const int number : {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGPIPE, SIGTSTP, SIGWINCH})
      std::signal(number, SIG_DFL);
    leave_screen();
  }
  Screen(const Screen&) = delete;
  Screen& operator=(const Screen&) = delete;
};

admin::TopSize terminal_size() {
  winsize size{};
  if (::ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0 || size.ws_col == 0 || size.ws_row == 0) return {};
  return {size.ws_col, size.ws_row};
}

void draw(const admin::TopFrame& frame) {
  using Kind = admin::TopLine::Kind;
  const bool coloured = std::getenv("NO_COLOR") == nullptr;
  std::string out = "\x1b[H";
  for (size_t i = 0; i < frame.size(); ++i) {
    const std::string_view style = frame[i].kind == Kind::title               ? "\x1b[1m"
                                   : frame[i].kind == Kind::head              ? "\x1b[7m"
                                   : frame[i].kind == Kind::alarm && coloured ? "\x1b[1;31m"
                                                                              : "";
    out += (i > 0 ? "\n" : "") + std::string(style) + frame[i].text + (style.empty() ? "\x1b[K" : "\x1b[0m\x1b[K");
  }
  io::write_all(STDOUT_FILENO, out + "\x1b[J");
}

/// Waits for the next frame. Returns true if the user ended the view.
bool quits(Duration interval, bool& reads_keys) {
  pollfd input{reads_keys ? STDIN_FILENO : -1, POLLIN, 0};
  if (::poll(&input, 1, static_cast<int>(interval / 1ms)) <= 0) return false;
  char key = 0;
  if (::read(STDIN_FILENO, &key, 1) <= 0) return reads_keys = false;
  return key == 'q' || key == 'Q';
}

// --- the verb

Result<std::string> read_status(const std::string& socket) {
  PH_ASSIGN(auto response, io::ask_api(socket, {.target = "/api/v5/status"}, kTopTimeout));
  if (response.status != 200)
    return fail(io::api_errors::failed, fmt::format("HTTP {} at {}", response.status, socket));
  return std::move(response.body);
}

int show_once(const TopOptions& o, const std::string& socket) {
  admin::TopView view;
  for (const bool last : {false, true}) {
    const auto status = read_status(socket);
    if (!status) return report_failure(o, status.error());
    if (last && o.json) return print_json(*status), kDone;
    const auto frame = view.frame(*status, io::steady_now(), terminal_size());
    if (!frame) return report_error(kFailed, frame.error());
    if (last)
      for (const admin::TopLine& line : *frame) fmt::print("{}\n", line.text);
    else
      ::poll(nullptr, 0, static_cast<int>(kOnceInterval / 1ms));
  }
  return kDone;
}

int show_live(const std::string& socket, Duration interval) {
  admin::TopView view;
  bool reads_keys = ::isatty(STDIN_FILENO) != 0;
  const Screen screen;
  do {
    const auto status = read_status(socket);
    const admin::TopSize size = terminal_size();
    auto frame = status ? view.frame(*status, io::steady_now(), size) : std::unexpected(status.error());
    draw(frame ? *frame : admin::TopView::failure(frame.error(), size));
  } while (!quits(interval, reads_keys));
  return kDone;
}

int top(const TopOptions& o) {
  const auto interval = settings::parse_duration(o.interval);
  if (!interval || *interval < 100ms || *interval > 1h)
    return report_error(kInvalid, {"cli.bad_input", "--interval takes 100ms to 1h"});
  const auto socket = socket_of(o.socket, o.config);
  if (!socket) return kInvalid;
  return o.once || o.json || !is_terminal() ? show_once(o, *socket) : show_live(*socket, *interval);
}

}  // namespace

void add_top_verb(CLI::App& app, int& code) {
  CLI::App* verb = app.add_subcommand("top", "live view of links, queues, rates and alarms; q ends it");
  auto o = std::make_shared<TopOptions>();
  verb->add_flag("--once", o->once, "print one frame and end; without a terminal this is the default");
  verb->add_option("--interval", o->interval, "time between two frames")->capture_default_str();
  add_node_options(*verb, *o);
  verb->footer("Over SSH, use a terminal: ssh -t admin@gw posthouse top");
  verb->callback([o, &code] { code = top(*o); });
}

}  // namespace ph::cli

// Explains a command line that cannot be parsed: which word is unknown, and which known one is similar.
#pragma once

#include <string>
#include <vector>

#include "cli/node.h"

namespace ph::cli {

struct WrongWords {
  std::string text;                   // "unknown command `rm`; did you mean `remove`?"; empty: all words are known
  const CLI::App* command = nullptr;  // the last command that the words name
  std::string path;                   // of this command: "posthouse clients list"
};
/// `words`: the arguments without the name of the program.
WrongWords find_wrong_word(const CLI::App& app, const std::vector<std::string>& words);

/// Prints why the command line was not accepted. Returns the exit code.
int report_usage(const CLI::App& app, const std::vector<std::string>& words, const std::string& reason);

}  // namespace ph::cli

// The parts that the files of `posthouse fleet` share.
#pragma once

#include <CLI/CLI.hpp>
#include <memory>
#include <string>

#include "cli/cli.h"
#include "cli/node.h"

namespace ph::cli {

void add_enrolment_verbs(CLI::App& fleet, int& code);
void add_rollout_verbs(CLI::App& fleet, int& code);

/// Adds a verb with the options of NodeOptions. `code` gets the result of run(*options).
template <class Options>
CLI::App* add_fleet_verb(CLI::App& fleet, const std::shared_ptr<Options>& options, int& code, const char* name,
                         const char* help, auto run) {
  CLI::App* verb = fleet.add_subcommand(name, help);
  add_node_options(*verb, *options);
  verb->callback([options, run, &code] { code = run(*options); });
  return verb;
}

inline void add_fleet_name(CLI::App* verb, const char* name, std::string& into, const char* help) {
  verb->add_option(name, into, help)
      ->required()
      ->check(CLI::Validator([](const std::string& text) { return text.empty() ? "the name is empty" : ""; }, ""));
}

/// Sends a request to the node, and prints its answer. Returns the exit code.
inline int print_answer(const NodeOptions& node, http::Request request, ToText to_text,
                        Duration timeout = io::kApiTimeout) {
  int code = kDone;
  const auto answer = ask_node(node, std::move(request), code, timeout);
  return answer ? print_document(node, *answer, to_text) : code;
}

}  // namespace ph::cli

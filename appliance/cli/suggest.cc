#include "cli/suggest.h"

#include <fmt/core.h>

#include <CLI/CLI.hpp>
#include <cstdio>
#include <string_view>

#include "base/printable.h"
#include "cli/cli.h"
#include "core/settings/suggest.h"

namespace ph::cli {
namespace {

std::vector<const CLI::App*> verbs_of(const CLI::App& command) {
  return command.get_subcommands([](const CLI::App* verb) { return !verb->get_group().empty(); });
}

/// Returns the command with the most similar name or alias, or one that begins with the word; null: there is none.
const CLI::App* similar_verb(const CLI::App& command, std::string_view word) {
  std::vector<std::string_view> names;
  std::vector<const CLI::App*> owners;
  const auto add = [&](const std::string& name, const CLI::App* owner) {
    names.emplace_back(name);
    owners.push_back(owner);
  };
  for (const CLI::App* verb : verbs_of(command)) {
    add(verb->get_name(), verb);
    for (const std::string& alias : verb->get_aliases()) add(alias, verb);
  }
  const std::string_view near = settings::nearest(word, names);
  for (size_t i = 0; i < names.size(); ++i)
    if (!near.empty() ? names[i] == near : word.size() > 1 && names[i].starts_with(word)) return owners[i];
  return nullptr;
}

/// Returns "clients kick" for "kick", if exactly one group has this verb.
std::string verb_elsewhere(const CLI::App& app, const std::string& word) {
  std::string found;
  for (const CLI::App* group : verbs_of(app))
    for (const CLI::App* verb : verbs_of(*group)) {
      if (!verb->check_name(word)) continue;
      if (!found.empty()) return {};
      found = group->get_name() + " " + verb->get_name();
    }
  return found;
}

std::string unknown_command(const CLI::App& app, const CLI::App& in, const std::string& word) {
  const CLI::App* const near = similar_verb(in, word);
  const std::string other = near ? near->get_name() : &in == &app ? verb_elsewhere(app, word) : std::string();
  return fmt::format("unknown command `{}`{}", printable(word), other.empty() ? "" : "; did you mean `" + other + "`?");
}

const CLI::Option* find_option(const CLI::App& command, const std::string& name) {
  for (const CLI::Option* option : command.get_options())
    if (option->nonpositional() && option->check_name(name)) return option;
  return nullptr;
}

std::string unknown_option(const CLI::App& command, const std::string& name) {
  std::vector<std::string> all;
  for (const CLI::Option* option : command.get_options())
    for (const std::string& known : option->get_lnames()) all.push_back("--" + known);
  const std::string_view near = settings::nearest(name, {all.begin(), all.end()});
  return fmt::format("unknown option `{}`{}", printable(name),
                     near.empty() ? "" : fmt::format("; did you mean `{}`?", near));
}

}  // namespace

WrongWords find_wrong_word(const CLI::App& app, const std::vector<std::string>& words) {
  WrongWords out{.command = &app, .path = "posthouse"};
  for (size_t i = 0; i < words.size() && words[i] != "--"; ++i) {
    const std::string& word = words[i];
    if (word.size() > 1 && word[0] == '-') {
      const std::string name = word.starts_with("--") ? word.substr(0, word.find('=')) : word.substr(0, 2);
      const CLI::Option* const option = find_option(*out.command, name);
      if (!option) return out.text = unknown_option(*out.command, name), out;
      if (name == word && option->get_items_expected_min() > 0) ++i;  // its value
      continue;
    }
    if (verbs_of(*out.command).empty()) continue;  // an argument
    const CLI::App* next = nullptr;
    for (const CLI::App* verb : out.command->get_subcommands([](const CLI::App*) { return true; }))
      if (verb->check_name(word)) next = verb;
    if (!next) return out.text = unknown_command(app, *out.command, word), out;
    out.command = next;
    out.path += " " + next->get_name();
  }
  return out;
}

int report_usage(const CLI::App& app, const std::vector<std::string>& words, const std::string& reason) {
  const WrongWords wrong = find_wrong_word(app, words);
  if (wrong.text.empty() && !verbs_of(*wrong.command).empty()) {  // a group without one of its verbs
    const size_t parent = wrong.path.rfind(' ');
    std::fputs(wrong.command->help(parent == std::string::npos ? "" : wrong.path.substr(0, parent)).c_str(), stderr);
    return kInvalid;
  }
  fmt::print(stderr, "posthouse: {}\n`{} --help` lists the {}\n", wrong.text.empty() ? printable(reason) : wrong.text,
             wrong.path, verbs_of(*wrong.command).empty() ? "arguments and options" : "commands");
  return kInvalid;
}

}  // namespace ph::cli

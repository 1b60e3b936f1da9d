# Tests that use several rooms. Each folder has one kind of tests, and all can include every room.
#   property/ golden/   *_test.cc: GoogleTest programs, label unit
#   sim/                sim_test, cluster_sim_test and deployment_sim_test, label sim. seeds.h selects their seeds
#   fuzz/               <name>_fuzz.cc: libFuzzer programs under the preset `fuzz`; otherwise the program fuzz_replay runs
#                       them over corpus/<name>/, label fuzz
#   integration/        test_*.py: pytest with real processes; *_test.cc: GoogleTest programs with real files and sockets;
#                       label integration
#   jobs/               test_*.py: each source with each output, configured from the manual and with default timers; label jobs
#   spec/               test_*.py: pytest with raw sockets against one process per file; statements.toml and coverage.py
#                       list the normative statements that they test; label spec
#   interop/            test_*.py: tests with other MQTT clients against broker_main.cc or the program itself, label
#                       interop
#   tools/              test_*.py: tests of the tools, label tools; *.cc: programs and preloaded libraries for tests
#   package/            try_package.py: the Debian package in a clean system, run by `tools/dev package --try`;
#                       try_readme.sh: the commands of the README there, run by `tools/dev release-check`
#   bench/              *_bench.cc: Google Benchmark programs; others: load generators
# The list of tests never depends on the installed tools: a test whose tool is missing fails.
set(here ${CMAKE_CURRENT_SOURCE_DIR})

function(ph_test_program name)
  cmake_parse_arguments(PARSE_ARGV 1 arg "" OPTIMIZATION "")
  add_executable(${name} ${arg_UNPARSED_ARGUMENTS})
  if(PH_TESTS)
    ph_precompile(${name} test ${arg_OPTIMIZATION})
  endif()
  target_include_directories(${name} PRIVATE ${CMAKE_SOURCE_DIR}/appliance ${here})
  target_link_libraries(${name} PRIVATE ${PH_ALL_ROOMS})
endfunction()

file(GLOB fuzzers CONFIGURE_DEPENDS ${here}/fuzz/*_fuzz.cc)
if(PH_FUZZ)
  foreach(source IN LISTS fuzzers)
    cmake_path(GET source STEM name)
    ph_test_program(${name} ${source})
    target_link_options(${name} PRIVATE -fsanitize=fuzzer)
  endforeach()
elseif(PH_TESTS)
  include(fuzz/replay.cmake)
endif()

if(PH_TESTS)
  # Adds a test that runs one file with pytest, or the part N/M of its tests.
  function(ph_python_test name label script part)
    add_test(NAME ${name} COMMAND ${CMAKE_SOURCE_DIR}/tools/dev pytest --junitxml=${CMAKE_BINARY_DIR}/reports/${name}.xml ${script})
    set_tests_properties(${name} PROPERTIES LABELS ${label} TIMEOUT 1800 REQUIRED_FILES ${script} ENVIRONMENT
      "PH_PART=${part};PH_TARGET=process_tests;POSTHOUSE=$<TARGET_FILE:posthouse>;BROKER_MAIN=$<TARGET_FILE:broker_main>;MQTT_JS=${CMAKE_SOURCE_DIR}/build/interop")
  endfunction()

  foreach(kind property golden)
    file(GLOB tests CONFIGURE_DEPENDS ${here}/${kind}/*_test.cc)
    foreach(source IN LISTS tests)
      cmake_path(GET source STEM name)
      ph_test_program(${kind}_${name} ${source})
      target_link_libraries(${kind}_${name} PRIVATE GTest::gtest GTest::gmock GTest::gtest_main)
      ph_computing_test(unit.${kind}_${name} unit 300 ${source} ${kind}_${name} --gtest_brief=1)
    endforeach()
  endforeach()

  set(sim_parts ${here}/sim/datagrams.cc ${here}/sim/mqtt_client.cc ${here}/sim/network.cc ${here}/sim/node.cc ${here}/sim/world.cc)
  ph_units(units sim_parts ${sim_parts})
  add_library(sim_parts STATIC ${units})
  target_include_directories(sim_parts PRIVATE ${CMAKE_SOURCE_DIR}/appliance ${here})
  target_link_libraries(sim_parts PRIVATE ${PH_ALL_ROOMS} GTest::gtest)
  ph_precompile(sim_parts test ${PH_HOT_OPTIMIZATION})
  function(ph_simulator test program)
    ph_units(units ${program} ${ARGN})
    ph_test_program(${program} ${units} OPTIMIZATION ${PH_HOT_OPTIMIZATION})
    target_link_libraries(${program} PRIVATE sim_parts GTest::gtest GTest::gmock GTest::gtest_main)
    ph_computing_test(${test} sim 600 "${ARGN};${sim_parts}" ${program} --gtest_brief=1)
  endfunction()
  file(GLOB sim CONFIGURE_DEPENDS ${here}/sim/*.cc)
  file(GLOB cluster_sim CONFIGURE_DEPENDS ${here}/sim/cluster_*.cc)
  file(GLOB deployment_sim CONFIGURE_DEPENDS ${here}/sim/deployment_*.cc)
  list(REMOVE_ITEM sim ${sim_parts} ${cluster_sim} ${deployment_sim})
  ph_simulator(sim.seeds sim_test ${sim})
  ph_simulator(sim.cluster cluster_sim_test ${cluster_sim})
  ph_simulator(sim.deployments deployment_sim_test ${deployment_sim})

  file(GLOB tests CONFIGURE_DEPENDS ${here}/integration/*_test.cc)
  foreach(source IN LISTS tests)
    cmake_path(GET source STEM name)
    string(REGEX REPLACE "_test$" "" short ${name})
    ph_test_program(integration_${name} ${source})
    target_link_libraries(integration_${name} PRIVATE GTest::gtest GTest::gmock GTest::gtest_main)
    ph_computing_test(integration.${short} integration 300 ${source} integration_${name} --gtest_brief=1)
  endforeach()

  foreach(preloaded kill_after disk_fault fixed_identity)
    add_library(${preloaded} MODULE ${here}/tools/${preloaded}.cc)
    target_link_libraries(${preloaded} PRIVATE ${CMAKE_DL_LIBS})
  endforeach()

  # One ctest entry per file of scripts, or several that run side by side (PH_PART in conftest.py). These tests mostly wait for
  # processes, so each takes one slot. This list has the files that are too long for one entry.
  set(parts_of_integration.access 2)
  set(parts_of_integration.agent_rotation 2)
  set(parts_of_integration.cluster_backlogs 2)
  set(parts_of_integration.cluster_disks 2)
  set(parts_of_integration.cluster_members 3)
  set(parts_of_integration.cluster_scenarios 2)
  set(parts_of_integration.cluster_spool_copies 2)
  set(parts_of_integration.consumers 2)
  set(parts_of_integration.disk_faults 2)
  set(parts_of_integration.enrolment 2)
  set(parts_of_integration.files 2)
  set(parts_of_integration.mosquitto_differential 3)
  set(parts_of_integration.one_broker 2)
  set(parts_of_integration.outage 2)
  set(parts_of_integration.output_contract 4)
  set(parts_of_integration.pages 4)
  set(parts_of_integration.retained_between_sites 2)
  set(parts_of_integration.retention 2)
  set(parts_of_integration.rollouts 3)
  set(parts_of_integration.rollouts_convergence 2)
  set(parts_of_integration.transports 2)
  set(parts_of_spec.abuse 2)
  set(parts_of_spec.abuse_layers 2)
  ph_test_program(broker_main ${here}/interop/broker_main.cc)
  add_custom_target(process_tests)  # the programs that tests in Python start
  add_dependencies(process_tests posthouse broker_main delay_proxy kill_after disk_fault fixed_identity)
  foreach(kind integration jobs spec interop tools)
    file(GLOB scripts CONFIGURE_DEPENDS ${here}/${kind}/test_*.py)
    foreach(script IN LISTS scripts)
      cmake_path(GET script STEM name)
      string(REGEX REPLACE "^test_" "${kind}." file ${name})
      set(parts 1)
      if(parts_of_${file})
        set(parts ${parts_of_${file}})
      endif()
      set(slots 1)
      if(file MATCHES "^integration.(transports|dashboard_browser|interface)$")  # floods of packets; Chromium; many processes
        set(slots ${PH_TEST_SLOTS})
      elseif(PH_SANITIZE)
        # Nodes with a sanitizer compute more than they wait. With a share of a core they miss the product's fixed timeouts,
        # such as 1 s for a piece of a preload, or 30 s for a restart before the takeover of a spool.
        set(slots ${PH_TEST_SLOTS})
      endif()
      foreach(part RANGE 1 ${parts})
        set(test ${file})
        if(parts GREATER 1)
          set(test ${file}.${part})
        endif()
        ph_python_test(${test} ${kind} ${script} ${part}/${parts})
        ph_schedule(${test} ${slots})
      endforeach()
    endforeach()
  endforeach()
  add_test(NAME spec.statements COMMAND ${CMAKE_SOURCE_DIR}/tools/dev spec)
  file(GLOB scripts CONFIGURE_DEPENDS ${here}/spec/coverage.py ${here}/spec/statements.toml)
  set_tests_properties(spec.statements PROPERTIES LABELS spec TIMEOUT 60 REQUIRED_FILES "${scripts}")
endif()

# A build with tests compiles these programs only on request, except for link_load, which tests run.
if(PH_BENCH)
  file(GLOB benches CONFIGURE_DEPENDS ${here}/bench/*_bench.cc)
  if(benches)
    find_package(benchmark REQUIRED)
  endif()
  foreach(source IN LISTS benches)
    cmake_path(GET source STEM name)
    ph_test_program(${name} ${source})
    target_link_libraries(${name} PRIVATE benchmark::benchmark benchmark::benchmark_main)
    set_target_properties(${name} PROPERTIES EXCLUDE_FROM_ALL ${PH_TESTS})
  endforeach()
  file(GLOB loads CONFIGURE_DEPENDS ${here}/bench/*_load.cc)
  foreach(source IN LISTS loads)
    cmake_path(GET source STEM name)
    ph_test_program(${name} ${source})
    if(NOT name STREQUAL link_load)
      set_target_properties(${name} PROPERTIES EXCLUDE_FROM_ALL ${PH_TESTS})
    elseif(PH_TESTS)
      add_dependencies(process_tests ${name})
    endif()
  endforeach()
endif()

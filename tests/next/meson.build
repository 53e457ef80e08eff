# Simulates the next release of Lapse. See next.h.
next_schema = custom_target('next schema',
  input: 'next_schema.py', output: ['next.binpb', 'next_model.ini', 'next_commands.ini'],
  depends: [model_codecs, command_codecs], # They are generated from the files that the script reads.
  command: [python, '@INPUT@', proto_root, protoc, '@OUTPUT@'])
next_codecs = []
foreach name, config : {'next_model': next_schema[1], 'next_commands': next_schema[2]}
  next_codecs += custom_target(name,
    input: [codec_generator, next_schema[0], config], output: [name + '.h', name + '.c'], command: [python, '@INPUT@', '@OUTPUT@'])[1]
endforeach
next_levels = files('next_levels.c')
next_command = [next_codecs, next_levels, files('next_command.c')]
next_command_args = ['-Wl,--wrap=command_decode', '-Wl,--wrap=command_spec_of']
lapsed_next = executable('lapsed-next', next_command, files('next_release.c'),
  objects: lapsed.extract_all_objects(recursive: false), link_args: next_command_args + ['-Wl,--wrap=edge_open', '-Wl,--wrap=schema_find_method'],
  implicit_include_directories: false, dependencies: node_dep)
lapsed_previous_level = executable('lapsed-previous-level', files('previous_level.c'),
  objects: lapsed.extract_all_objects(recursive: false), link_args: '-Wl,--wrap=level_newest',
  implicit_include_directories: false, dependencies: node_dep)

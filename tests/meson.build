# The targets that scripts/test builds: `quick` for the suite of that name, and `checked` with sanitizers.
quick = [lapsed, lapse_exe]
checked = []
has_all_features = true
foreach name, is_enabled : features
  has_all_features = has_all_features and is_enabled
endforeach

foreach directory : ['pauses', 'next', 'unit', 'fuzz', 'sim', 'e2e'] + (has_all_features ? ['house', 'releases', 'fault', 'chaos'] : [])
  subdir(directory)
endforeach
alias_target('quick', quick)
alias_target('checked', checked)

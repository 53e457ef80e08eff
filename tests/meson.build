# `checked` lists the targets that scripts/test builds with sanitizers.
checked = []
subdir('house')
subdir('pauses')
subdir('next')
if get_option('unit')
  subdir('unit')
  subdir('fuzz')
endif
subdir('sim')
alias_target('checked', checked)
subdir('e2e')
subdir('releases')
subdir('fault')
subdir('chaos')

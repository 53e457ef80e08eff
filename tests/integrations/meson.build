foreach name : ['console', 'proxy', 'provisioner', 'mcp', 'probe'] + (features['pam'] ? ['pam'] : [])
  subdir(name)
endforeach

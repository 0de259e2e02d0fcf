/** Suggests alternatives for unknown keys, most of which are cloud-init keys, misplaced or misspelled. */
import { suggestSpelling } from '../../crds/unit/ignored-settings.ts'

/** cloud-init keys and their equivalents here. */
const CLOUD_INIT: Readonly<Record<string, string>> = {
  packages: 'machines install no packages: run an image as a Pod, or a container in a unit',
  package_update: 'machines install no packages: an UpdatePolicy updates the system',
  package_upgrade: 'machines install no packages: an UpdatePolicy updates the system',
  package_reboot_if_required: 'an UpdatePolicy controls when machines reboot',
  apt: 'machines install no packages: run an image as a Pod, or a container in a unit',
  yum_repos: 'machines install no packages: run an image as a Pod, or a container in a unit',
  snap: 'machines install no packages: run an image as a Pod, or a container in a unit',
  runcmd: 'write a unit under coreos.units with Type=oneshot, or a file that begins with #!',
  bootcmd: 'write a unit under coreos.units with Type=oneshot and Before=network-pre.target',
  timezone: 'write a unit under coreos.units that runs timedatectl set-timezone',
  ntp: 'write /etc/systemd/timesyncd.conf with write_files, and restart systemd-timesyncd.service',
  swap: 'write a unit under coreos.units whose name ends in .swap',
  mounts: 'write units under coreos.units whose names end in .mount',
  disk_setup: 'disks are not partitioned here, because that destroys data: do it before the first boot',
  fs_setup: 'no file systems are created here, because that destroys data: do it before the first boot',
  growpart: 'systemd-repart does that',
  resize_rootfs: 'systemd-growfs does that',
  final_message: 'the journal of flotilla-cloud-config.service reports completion',
  ssh_keys: 'these are host keys: write them to /etc/ssh with write_files and permissions 0600',
  ssh_pwauth: 'write a file to /etc/ssh/sshd_config.d with write_files',
  disable_root: 'write a file to /etc/ssh/sshd_config.d with write_files',
  ssh_import_id: 'write the keys themselves under ssh_authorized_keys',
  chpasswd: 'write the hash of the password as passwd of a user',
  password: 'write the hash of the password as passwd of a user',
  user: 'write the user under users',
  groups: 'list the groups under each user',
  system_info: 'write the user under users',
  locale: 'write /etc/locale.conf with write_files',
  keyboard: 'write /etc/vconsole.conf with write_files',
  power_state: 'write a unit under coreos.units that runs systemctl reboot',
  fqdn: 'write it as hostname',
  prefer_fqdn_over_hostname: 'write the whole name as hostname',
  preserve_hostname: 'leave hostname out',
  resolv_conf: 'write a .network file under coreos.units',
  network: 'write .network files under coreos.units',
  ca_certs: 'write the certificates with write_files, and run update-ca-certificates in a unit',
  phone_home: 'write a unit under coreos.units that runs curl',
  rsyslog: 'the journal stores the logs',
  puppet: 'units and Pods of the fleet do that',
  chef: 'units and Pods of the fleet do that',
  ansible: 'units and Pods of the fleet do that',
  datasource: 'flotilla cloud-config apply has a flag for each source',
  merge_how: 'one file is read, so nothing is merged',
}

const USER: Readonly<Record<string, string>> = {
  sudo: 'put the user into the group sudo',
  lock_passwd: 'without passwd no password is accepted',
  inactive: 'run chage in a unit',
  expiredate: 'run chage in a unit',
  selinux_user: 'run semanage in a unit',
  plain_text_passwd: 'write the hash of the password as passwd',
  hashed_passwd: 'write it as passwd',
  uid: 'the system chooses the number',
  ssh_import_id: 'write the keys themselves under ssh_authorized_keys',
  coreos_ssh_import_github: 'write the keys themselves under ssh_authorized_keys',
  coreos_ssh_import_github_users: 'write the keys themselves under ssh_authorized_keys',
  coreos_ssh_import_url: 'write the keys themselves under ssh_authorized_keys',
}

const FILE: Readonly<Record<string, string>> = {
  append: 'a file is replaced as a whole: write all of it',
  defer: 'files are written after the users are created',
  source: 'write the text itself as content',
}

/** etcd 1 options and their etcd 2 replacements. */
const ETCD2: Readonly<Record<string, string>> = {
  addr: 'it is an option of etcd 1: write advertise_client_urls',
  bind_addr: 'it is an option of etcd 1: write listen_client_urls',
  peer_addr: 'it is an option of etcd 1: write initial_advertise_peer_urls',
  peer_bind_addr: 'it is an option of etcd 1: write listen_peer_urls',
  peers: 'it is an option of etcd 1: write initial_cluster',
}

const HINTS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  '': { ...CLOUD_INIT, reboot_strategy: 'write it under coreos.update' },
  coreos: {
    reboot_strategy: 'it belongs to update, so indent it further',
    discovery: 'it belongs to etcd2, so indent it further',
    metadata: 'it belongs to fleet, so indent it further',
  },
  users: USER,
  write_files: FILE,
  'coreos.etcd2': ETCD2,
  'coreos.flannel': { iface: 'did you mean interface?' },
  'coreos.units': { enabled: 'did you mean enable?', contents: 'did you mean content?' },
}

const UNDER_COREOS = ['etcd', 'etcd2', 'fleet', 'flannel', 'locksmith', 'update', 'oem', 'units']
const AT_TOP = ['hostname', 'users', 'ssh_authorized_keys', 'write_files', 'manage_etc_hosts']

/** `section` is the key's parent, such as `coreos.units`, or '' at the top level. `known` lists the valid keys. */
export function explainUnknown(section: string, key: string, known: readonly string[]): string {
  const name = section === '' ? key : `${section}.${key}`
  const hint = HINTS[section]
  if (hint && Object.hasOwn(hint, key)) return `${name} is not supported and is ignored: ${hint[key]}`
  if (section === '' && UNDER_COREOS.includes(key)) return `${key} belongs under coreos and is ignored: move it there`
  if (section === 'coreos' && AT_TOP.includes(key))
    return `${key} belongs at the top and is ignored here: move it to the left, out of coreos`
  return explainMisspelled(section, key, known)
}

export function explainMisspelled(section: string, key: string, known: readonly string[]): string {
  const name = section === '' ? key : `${section}.${key}`
  const near = suggestSpelling(key, known) ?? known.find((each) => each.replaceAll('_', '') === key.replaceAll('_', ''))
  return `unknown key ${name} is ignored: ${near ? `did you mean ${near}?` : `valid keys are ${known.join(', ')}`}`
}

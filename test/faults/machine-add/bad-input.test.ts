// deadline: 900 s
/** `flotilla machine add` with unsuitable packages, hosts that are in trouble, prompts and Ctrl-C. */
import { appendFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { startTestServer } from '../../support/api/api-server.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { openSshHosts, PASSWORD, type Reply, type SshHosts } from './hosts.ts'

const test = suiteOf('machine add with bad input', { needs: ['lab', 'mmdebstrap', 'sshd'] })
const step = scenario(test)
const CTRL_C = '\x03'
/** dpkg's lock is a POSIX record lock: F_SETLK with F_WRLCK on the whole file. */
const HOLD_LOCK = `perl -e 'open F, ">", "/var/lib/dpkg/lock-frontend"; $l = pack "s x30", 1; fcntl F, 6, $l or die; sleep'`
const RECORD_PROCESSES = `sh -c 'while sleep 0.2; do cat /proc/[0-9]*/cmdline; done >/var/log/processes 2>&1'`
const BUILD_PACKAGES = `set -e; deb=$(ls dist/package/*.deb); head -c 1000000 $deb >truncated.deb
variant() {
  mkdir -p $1/DEBIAN; dpkg-deb --field $deb | sed "$2" >$1/DEBIAN/control; dpkg-deb --build --root-owner-group $1
}
variant older 's/^Version: .*/Version: 0.0.1/'; variant newer 's/^Version: .*/Version: 99.0.0/'
variant s390x 's/^Architecture: .*/Architecture: s390x/'; variant unmet 's/^Depends: /&libabsent, /'`
/** A second port, a banner, and a login shell that is not POSIX and prints text. */
const CUSTOMIZE_LOGIN = `set -e; apt-get -qq install tcsh >/dev/null; chsh -s /usr/bin/tcsh admin
echo 'echo -n "version=1 welcome"' >/home/admin/.cshrc; echo 'Authorized use only' >/etc/banner
printf '%s\\n' 'Port 22' 'Port 2222' 'Banner /etc/banner' >/etc/ssh/sshd_config.d/custom.conf; systemctl restart ssh`
const NO_PACKAGE = /no package for its architecture/
let hosts: SshHosts

async function add(args: string, code: number, expected: readonly RegExp[], replies?: readonly Reply[]) {
  const result = await hosts.workstation(`flotilla machine add ${args}`, replies)
  for (const pattern of expected) assert.match(result.output, pattern, `expected ${pattern} in:\n${result.output}`)
  assert.is(result.code, code, result.output)
  return result.output
}
const fails = (args: string, ...expected: RegExp[]) => add(args, 1, expected)
const traces = (name: string) => hosts.on(name, 'ls -d /usr/bin/flotilla /var/tmp/flotilla* 2>/dev/null || true')

test.before(async () => {
  hosts = await openSshHosts(['tcsh'])
  await Promise.all(['a', 'b', 'c'].map(hosts.create))
  await hosts.on('c', CUSTOMIZE_LOGIN)
  await hosts.providePackage()
  const { code, output } = await hosts.workstation(BUILD_PACKAGES)
  assert.is(code, 0, output)
})
test.after(async () => {
  await hosts?.[Symbol.asyncDispose]()
})

test('an unsuitable package changes nothing', async () => {
  await fails('root@a --package truncated.deb', /truncated\.deb is truncated/)
  await fails('root@a --package older.deb', /older\.deb has version 0\.0\.1/)
  await fails('root@a --package s390x.deb', /^root@a: error: no package for its architecture/m)
  await fails('root@a --package unmet.deb', /^root@a: error: apt failed:\n.*libabsent/m)
  assert.is(await traces('a'), '')
  assert.not(existsSync(join(hosts.directory, 'fleet.kubeconfig')))
})

test('each host reports why the login failed', async () => {
  await hosts.machine('a').cut()
  await hosts.on('b', 'rm /etc/ssh/ssh_host_*; ssh-keygen -A; systemctl restart ssh')
  try {
    await fails(
      'root@a root@b nobody@c admin@c',
      /^root@a: error: unreachable: /m,
      /^root@b: error: its host key has changed/m,
      /^nobody@c: error: cannot log in: Permission denied/m,
      /^admin@c: error: sudo requires a password/m,
    )
  } finally {
    await Promise.all([hosts.machine('a').heal(), hosts.trust('b')])
  }
  await fails('root@c -o UserKnownHostsFile=/dev/null', /^root@c: error: unknown host key/m)
  await fails('admin@c --sudo-password-file <(echo wrong)', /^admin@c: error: sudo rejected the password/m)
})

test('a terminal prompts for a host key and a sudo password, and Ctrl-C ends a prompt', async () => {
  const replies: Reply[] = [
    [/continue connecting/, 'yes\n'],
    [/sudo password for admin@c: /, 'wrong\r'],
    [/Try again/, `${PASSWORD}\r`],
  ]
  const args = 'admin@c -o UserKnownHostsFile=new_hosts --package s390x.deb'
  assert.not.match(await add(args, 1, [NO_PACKAGE], replies), PASSWORD)
  await add('admin@c', 130, [/interrupted/], [[/sudo password/, CTRL_C]])
})

test('a login password is requested once, also on another port', async () => {
  const args = 'ssh://admin@c:2222 -o PubkeyAuthentication=no --package s390x.deb'
  const replies: Reply[] = [
    [/'s password: /, `${PASSWORD}\n`],
    [/sudo password for /, `${PASSWORD}\r`],
  ]
  await add(args, 1, [NO_PACKAGE], replies)
})

test('aliases with one address behind different jump hosts are different hosts, and a jump host can prompt', async () => {
  const alias = (name: string, jump: string) =>
    `Host behind-${name}\nUser root\nHostName 127.0.0.1\nHostKeyAlias ${hosts.machine(name).address}\nProxyJump ${jump}\n`
  const gateway = `Host gateway\nUser admin\nHostName ${hosts.machine('c').address}\nPort 2222\nPubkeyAuthentication no\n`
  appendFileSync(join(hosts.directory, 'ssh_config'), alias('b', 'root@b') + alias('c', 'gateway') + gateway)
  const args = 'behind-b behind-c --package s390x.deb'
  await fails(args, /^behind-b: error: no package/m, /^behind-c: error: cannot log in through the jump host/m)
  await add(args, 1, [/^behind-c: error: no package/m], [[/'s password: /, `${PASSWORD}\n`]])
})

test('a kubeconfig that is not for a fleet is left unchanged', async () => {
  const path = join(hosts.directory, 'other.kubeconfig')
  const cluster = `{name: x, cluster: {server: "https://${hosts.machine('a').address}:1"}}`
  const other = `{current-context: x, clusters: [${cluster}], contexts: [{name: x, context: {cluster: x}}]}`
  for (const content of ['', other]) {
    writeFileSync(path, content)
    await fails(`root@a --kubeconfig ${path}`, /cannot add hosts to the fleet in/, /with a new file name/)
    assert.is(readFileSync(path, 'utf8'), content)
  }
  assert.is(await traces('a'), '')
})

test('a sudo that discards the input after the password is named as the cause', async () => {
  await hosts.on('b', `printf '#!/bin/sh\\nsed -n 1p | /usr/bin/sudo "$@"' | install /dev/stdin /usr/local/bin/sudo`)
  try {
    await fails(
      `admin@b --sudo-password-file <(echo '${PASSWORD}')`,
      /^admin@b: error: its sudo .* discards the input/m,
    )
  } finally {
    await hosts.on('b', 'rm /usr/local/bin/sudo')
  }
})

test('one full disk leaves all hosts unchanged', async () => {
  await hosts.on('b', 'mount -t tmpfs -o size=8m tmpfs /var/tmp')
  try {
    await fails('root@a root@b', /^root@b: error: the disk is full/m, /^error: no host was changed/m)
    await add('root@a root@b --dry-run --ignore-checks disk', 0, [/^root@b: warning: the disk is full/m])
    assert.equal([await traces('a'), await traces('b')], ['', ''])
  } finally {
    await hosts.on('b', 'umount /var/tmp')
  }
})

step('Ctrl-C during the installation and a held dpkg lock affect only their hosts', async () => {
  await add('root@a', 130, [/interrupted: run the same command again/], [[/running apt/, CTRL_C]])
  await hosts.on('c', `systemd-run --unit=lock ${HOLD_LOCK}`)
  await fails(
    'root@a root@c --lock-timeout 5s',
    /^root@a: ready as a machine and a server$/m,
    /^root@c: error: another package manager is running/m,
    /^error: not added: root@c;/m,
  )
  assert.is(await traces('c'), '')
  await hosts.on('c', 'systemctl stop lock')
})

step("a package of another version than the fleet's is refused, and so is a host of another fleet", async () => {
  await fails('root@b --package newer.deb', /^root@b: error: the fleet runs \S+, not 99\.0\.0/m)
  await using other = await startTestServer()
  await fails(`root@a --kubeconfig ${other.kubeconfigPath}`, /^root@a: error: it belongs to another fleet/m)
})

step(
  'a retry continues after Ctrl-C during a join, through a jump host, with no secret in a process list',
  async () => {
    writeFileSync(join(hosts.directory, 'password.txt'), `\ufeff${PASSWORD}\r\n`)
    await hosts.on('c', `systemd-run --unit=record ${RECORD_PROCESSES}`)
    const args = '--server root@b admin@c -F ssh_config -o ProxyJump=root@a --sudo-password-file password.txt'
    await add(args, 130, [/interrupted/], [[/joining as a server/, CTRL_C]])
    await add(args, 0, [/^root@b: ready as a machine and a server$/m, /3 of 3 members are healthy/])
    await hosts.on('c', 'systemctl stop record') // first, because the search has these words in its arguments
    const onHost = await hosts.on('c', "tr '\\0' ' ' </var/log/processes | grep -aoE 'join -|#\\w+:|horse' | sort -u")
    assert.is(onHost, 'join -')
    assert.is((await hosts.workstation("grep -cE '#(machine|server):|horse' ssh.log")).output, '0\n')
  },
)

step('a lost kubeconfig is fetched from a server again', async () => {
  await add('root@b --kubeconfig again.kubeconfig', 0, [/^ready: kubeconfig again\.kubeconfig$/m])
  const { output } = await hosts.workstation(
    'flotilla get machines --kubeconfig again.kubeconfig | grep -cE "^[abc] +True "',
  )
  assert.is(output, '3\n')
})

step("a listed server that is down does not hide the kubeconfig's error", async () => {
  await Promise.all(['a', 'b', 'c'].map((name) => hosts.on(name, 'systemctl stop flotilla-server')))
  const output = await fails('root@b', /^warning: neither a listed server nor \S+ reaches the fleet/m)
  assert.match(output, `https://${hosts.machine('a').address}:6443`)
})

test.run()

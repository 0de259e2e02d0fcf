/** Volumes, the project's own files, secrets, configs and file systems in memory. */
import { PROBE_IMAGE, type Probe, type ProbedProject } from '../probe.ts'

const COMPOSE_FILE = `
services:
  owner:
    image: ${PROBE_IMAGE}
    user: app
    volumes:
      - filled:/srv/data
      - empty_in_image:/srv/empty
      - absent_in_image:/srv/absent
      - { type: volume, source: not_copied, target: /srv/not-copied, volume: { nocopy: true } }
      - ./data:/srv/bound
  reader:
    image: ${PROBE_IMAGE}
    depends_on: [owner]
    volumes:
      - filled:/mnt/data:ro
      - ./settings.conf:/etc/app/settings.conf:ro
      - ./settings.conf:/etc/writable.conf
      - ./hook.sh:/usr/local/bin/hook:ro
      - ./site:/www/site:ro
  locked:
    image: ${PROBE_IMAGE}
    user: app
    read_only: true
    shm_size: 128m
    tmpfs: [/tmp, '/scratch:size=16m', '/private:uid=1000,mode=700']
    secrets:
      - from_file
      - { source: from_file, target: renamed }
    configs:
      - { source: file_config, target: /etc/file.conf }
  configured:
    image: ${PROBE_IMAGE}
    user: app
    configs: [inline]
    secrets: [from_environment]
  as-root:
    image: ${PROBE_IMAGE}
    configs: [{ source: inline, target: /owned, uid: '1000', gid: '7', mode: 0440 }]
volumes:
  filled:
  empty_in_image:
  absent_in_image:
  not_copied:
secrets:
  from_file: { file: password.txt }
  from_environment: { environment: TOKEN }
configs:
  file_config: { file: settings.conf }
  inline: { content: 'price=$$5 token=\${TOKEN}' }
`

const describe = (path: string) => `stat -L -c '%a %u:%g' ${path}`
const canWrite = (path: string) => `if (echo >>${path}) 2>/dev/null; then echo writable; else echo read-only; fi`
/** Prints the type and the size in MiB. */
const describeFileSystem = (path: string) => `stat -f -c '%T %b %S' ${path} | awk '{ print $1, $2 * $3 / 1048576 }'`
const listTree = (path: string) => `cd ${path} && find . | sort | xargs stat -c '%n %A %u:%g'`

const VOLUME_PROBES: readonly Probe[] = [
  {
    name: 'a new volume has the files, owners and modes of the image',
    service: 'owner',
    script: `${listTree('/srv/data')}; cat link .hidden; stat -c %h seed`,
    expected: [
      '. drwxr-x--- 1000:1001',
      './.hidden -rw------- 1000:1001',
      './hard-link -rw-r--r-- 1000:1001',
      './link lrwxrwxrwx 1000:1001',
      './seed -rw-r--r-- 1000:1001',
      './shared drwxrwsr-x 0:2000',
      'seed',
      'hidden',
      '2',
    ].join('\n'),
  },
  {
    name: "a new volume has the owner and mode of the image's empty directory",
    service: 'owner',
    script: `${describe('/srv/empty')}; chmod 750 /srv/empty && echo changed`,
    expected: '700 1000:1001\nchanged',
  },
  {
    name: 'a volume at a path that the image lacks',
    service: 'owner',
    script: describe('/srv/absent'),
    expected: '755 0:0',
  },
  { name: 'nocopy', service: 'owner', script: 'ls -A /srv/not-copied | wc -l', expected: '0' },
  { name: 'a data directory starts empty', service: 'owner', script: 'ls -A /srv/bound | wc -l', expected: '0' },
  {
    name: 'the mode of a data directory that did not exist',
    service: 'owner',
    script: describe('/srv/bound'),
    expected: '755 0:0',
    acceptedDifference: {
      onFlotilla: '777 0:0',
      reason: 'it is a claim, which the user cannot create and chown on the host beforehand',
    },
  },
  {
    name: 'a shared volume, mounted read-only',
    service: 'reader',
    script: `cat /mnt/data/seed; ${canWrite('/mnt/data/new')}`,
    expected: 'seed\nread-only',
  },
]

const PROJECT_FILE_PROBES: readonly Probe[] = [
  {
    name: 'a mounted file',
    service: 'reader',
    script: `cd /etc/app; cat settings.conf; stat -c '%A %u:%g' settings.conf; ${canWrite('settings.conf')}`,
    expected: 'price=$$5 $(NAME)\n-rw-r--r-- 0:0\nread-only',
  },
  { name: 'a mounted script is executable', service: 'reader', script: '/usr/local/bin/hook', expected: 'hook ran' },
  {
    name: 'a file that is mounted writable',
    service: 'reader',
    script: `if (: >>/etc/writable.conf) 2>/dev/null; then echo writable; else echo read-only; fi`,
    expected: 'writable',
    acceptedDifference: {
      onFlotilla: 'read-only',
      reason: "it is a copy of the user's file, and the apply warns of it",
    },
  },
  {
    name: 'the files of a mounted directory',
    service: 'reader',
    script: `cd /www/site; ls; cat index.html .hidden 'assets/two words.css'; assets/run; ${describe('index.html')}`,
    expected: 'assets\nindex.html\nindex\nhidden\nstyle\nran\n644 0:0',
  },
  {
    name: 'the entries of a mounted directory',
    service: 'reader',
    script: 'stat -c %F /www/site/index.html',
    expected: 'regular file',
  },
  {
    name: 'secrets from a file',
    service: 'locked',
    script: 'cd /run/secrets; ls; cat from_file renamed',
    expected: 'from_file\nrenamed\npa$$word\npa$$word',
  },
  {
    name: 'a secret from the environment',
    service: 'configured',
    script: `${describe('/run/secrets/from_environment')}; cat /run/secrets/from_environment`,
    expected: '444 0:0\nto$ken',
  },
  {
    name: 'the mode of a secret from a file',
    service: 'locked',
    script: describe('/run/secrets/renamed'),
    expected: '644 0:0',
  },
  { name: 'a config with an owner', service: 'as-root', script: describe('/owned'), expected: '440 1000:7' },
  { name: 'a config from a file', service: 'locked', script: 'cat /etc/file.conf', expected: 'price=$$5 $(NAME)' },
  { name: 'a config with content', service: 'configured', script: 'cat /inline', expected: 'price=$5 token=to$ken' },
]

const MEMORY_PROBES: readonly Probe[] = [
  { name: 'the default /dev/shm', service: 'owner', script: describeFileSystem('/dev/shm'), expected: 'tmpfs 64' },
  {
    name: 'shm_size',
    service: 'locked',
    script: `${describeFileSystem('/dev/shm')}; ${describe('/dev/shm')}`,
    expected: 'tmpfs 128\n1777 0:0',
  },
  {
    name: 'tmpfs with a size',
    service: 'locked',
    script: `${describeFileSystem('/scratch')}; ${canWrite('/scratch/new')}`,
    expected: 'tmpfs 16\nwritable',
  },
  { name: 'tmpfs with an owner', service: 'locked', script: describe('/private'), expected: '700 1000:0' },
  { name: 'the mode of a tmpfs', service: 'locked', script: describe('/tmp'), expected: '1777 0:0' },
  {
    name: 'programs on a tmpfs',
    service: 'locked',
    script: "grep ' /tmp ' /proc/mounts | grep -c noexec",
    expected: '1',
  },
  {
    name: 'read_only',
    service: 'locked',
    script: `${canWrite('/srv/data/new')}; ${canWrite('/tmp/new')}`,
    expected: 'read-only\nwritable',
  },
]

export const FILES: ProbedProject = {
  name: 'files',
  files: {
    'compose.yaml': COMPOSE_FILE,
    '.env': "TOKEN='to$ken'\n",
    'password.txt': 'pa$$word\n',
    'settings.conf': 'price=$$5 $(NAME)\n',
    'hook.sh': '#!/bin/sh\necho hook ran\n',
    'site/index.html': 'index\n',
    'site/.hidden': 'hidden\n',
    'site/assets/two words.css': 'style\n',
    'site/assets/run': '#!/bin/sh\necho ran\n',
  },
  services: [],
  probes: [...VOLUME_PROBES, ...PROJECT_FILE_PROBES, ...MEMORY_PROBES],
}

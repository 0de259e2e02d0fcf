/** The contents of volumes, as seen from inside a container. */
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { type Case, type Container, HOST_DIR } from './case.ts'

type Volume = NonNullable<Pod['spec']['volumes']>[number]
type Mount = NonNullable<Container['volumeMounts']>[number]

/** One volume, mounted at `/v`. */
const mounted = (volume: Partial<Volume>, mount: Partial<Mount> = {}, more: Partial<Pod['spec']> = {}) => ({
  container: { volumeMounts: [{ name: 'v', mountPath: '/v', ...mount }] },
  pod: { volumes: [{ name: 'v', ...volume } as Volume], ...more },
})
const configMap = (more: object = {}) => ({ configMap: { name: 'first', ...more } }) as Partial<Volume>
const secret = (more: object = {}) => ({ secret: { secretName: 'second', ...more } }) as Partial<Volume>
const hostPath = (path: string, type = '') => ({ hostPath: { path, type } }) as Partial<Volume>
const memory = (more: object = {}) => ({ emptyDir: { medium: 'Memory', ...more } }) as Partial<Volume>
const failed = (why: string) => `FailedMount: MountVolume.SetUp failed for volume "v" : ${why}`
const somebody = { securityContext: { runAsUser: 1000 } }
const inGroup = { securityContext: { runAsUser: 1000, fsGroup: 2000 } }

const FROM_OBJECTS: Readonly<Record<string, Case>> = {
  'a ConfigMap: a file for each key, binary ones too': {
    ...mounted(configMap()),
    script: 'cd /v; stat -L -c "%a %n" *; cat only; od -An -tx1 bytes',
    output: '644 both\n644 bytes\n644 dotted.key\n644 only\nfirst 00 ff\n',
  },
  'selected keys, with paths and modes': {
    ...mounted(
      configMap({
        defaultMode: 0o400,
        items: [
          { key: 'both', path: 'a/b' },
          { key: 'only', path: 'c', mode: 0o755 },
        ],
      }),
    ),
    script: 'cd /v; stat -L -c "%a %n" a/b c; ls',
    output: '400 a/b\n755 c\na\nc\n',
  },
  'an object that is optional may be missing': {
    ...mounted(configMap({ name: 'nobody', optional: true })),
    script: 'ls /v | wc -l',
    output: '0\n',
  },
  'a missing key': {
    ...mounted(configMap({ items: [{ key: 'nothing', path: 'x' }] })),
    output: failed('references non-existent config key: nothing'),
  },
  'a missing object': {
    ...mounted(secret({ secretName: 'nobody' })),
    output: failed('secret "nobody" not found'),
  },
  'a ConfigMap volume is read-only': {
    ...mounted(configMap()),
    script: 'touch /v/x',
    output: /Read-only file system/,
  },
  'a Secret is in memory, and its group may read it': {
    ...mounted(secret({ defaultMode: 0o400 }), {}, inGroup),
    script: 'stat -L -c "%a %g" /v/both; cat /v/both; stat -f -c " %T" /v',
    output: '440 2000\nsecond tmpfs\n',
  },
  'the last projected source wins': {
    ...mounted({
      projected: {
        defaultMode: 0o640,
        sources: [
          { configMap: { name: 'first' } },
          { secret: { name: 'second', items: [{ key: 'both', path: 'both' }] } },
          { configMap: { name: 'nobody', optional: true } },
          {
            downwardAPI: {
              items: [
                { path: 'self/name', fieldRef: { apiVersion: 'v1', fieldPath: 'metadata.name' }, mode: 0o600 },
                { path: 'self/cpu', resourceFieldRef: { containerName: 'c', resource: 'requests.cpu', divisor: '1m' } },
              ],
            },
          },
        ],
      },
    }),
    script: 'cd /v; cat both self/cpu; stat -L -c " %a" both self/name',
    output: 'second0 640\n 600\n',
  },
  'a missing subPath is an empty directory': {
    ...mounted(configMap({ name: 'nobody', optional: true }), { subPath: 'x' }),
    script: 'stat -c %F /v',
    output: 'directory\n',
  },
  'a token belongs to the user of the pod, at a relative mountPath': {
    ...mounted(
      { projected: { defaultMode: 0o400, sources: [{ serviceAccountToken: { path: 'token' } }] } } as Partial<Volume>,
      { mountPath: 'v' },
      somebody,
    ),
    script: 'test -r /v/token && stat -L -c "%a %u" /v/token',
    output: '600 1000\n',
  },
  'a single file is mounted among the files of the image': {
    ...mounted(configMap(), { mountPath: '/etc/both', subPath: 'both' }),
    script: 'cat /etc/both; ls /etc | wc -l',
    output: /^first[4-9]\n$/,
  },
}

const EMPTY: Readonly<Record<string, Case>> = {
  'an emptyDir is world-writable': {
    ...mounted({ emptyDir: {} }, {}, somebody),
    script: 'touch /v/x; stat -c %a /v; ls /v',
    output: '777\nx\n',
  },
  'an emptyDir belongs to the fsGroup': {
    ...mounted({ emptyDir: {} }, {}, inGroup),
    script: 'touch /v/x; stat -c "%a %g" /v; stat -c %g /v/x; id -G',
    output: '2777 2000\n2000\n0 2000\n',
  },
  'an in-memory emptyDir belongs to the fsGroup': {
    ...mounted(memory(), {}, inGroup),
    script: 'touch /v/x; stat -c "%a %g" /v; stat -c %g /v/x; stat -f -c %T /v',
    output: '2777 2000\n2000\ntmpfs\n',
  },
  'a subPath of an emptyDir has the permissions of the volume': {
    ...mounted({ emptyDir: {} }, { subPath: 'a/b' }, inGroup),
    script: 'touch /v/x; stat -c "%a %g" /v',
    output: '2777 2000\n',
  },
  'a subPath of an in-memory emptyDir': {
    ...mounted(memory({ sizeLimit: '1Mi' }), { subPath: 'a/b' }, somebody),
    script: 'touch /v/x && ls /v; stat -f -c %T /v; df -k /v | tail -n 1 | grep -c " 1024 "',
    output: 'x\ntmpfs\n1\n',
  },
  'a subPathExpr is expanded from the environment': {
    container: {
      env: [{ name: 'WHO', valueFrom: { fieldRef: { apiVersion: 'v1', fieldPath: 'metadata.namespace' } } }],
      volumeMounts: [
        { name: 'v', mountPath: '/v', subPathExpr: 'of/$(WHO)' },
        { name: 'v', mountPath: '/all' },
      ],
    },
    pod: { volumes: [{ name: 'v', ...memory() } as Volume] },
    script: 'touch /v/x; cd /all; find . -type f',
    output: './of/default/x\n',
  },
  'a readOnly mount cannot be written to': {
    ...mounted({ emptyDir: {} }, { readOnly: true }),
    script: 'touch /v/x',
    output: /Read-only file system/,
  },
}

const OF_MACHINE: Readonly<Record<string, Case>> = {
  'a missing hostPath directory is created': {
    ...mounted(hostPath(`${HOST_DIR}/made`)),
    script: 'touch /v/x && ls /v',
    output: 'x\n',
  },
  'a missing hostPath file is created': {
    ...mounted(hostPath(`${HOST_DIR}/file`, 'FileOrCreate')),
    script: 'stat -c "%F %a" /v',
    output: 'regular empty file 644\n',
  },
  'a hostPath device': {
    ...mounted(hostPath('/dev/null', 'CharDevice')),
    script: 'stat -c "%F" /v',
    output: 'character special file\n',
  },
  'a hostPath socket': {
    ...mounted(hostPath(`${HOST_DIR}/socket`, 'Socket')),
    script: 'stat -c "%F" /v',
    output: 'socket\n',
  },
  'a hostPath symlink is followed': {
    ...mounted(hostPath(`${HOST_DIR}/link`, 'Directory')),
    script: 'ls /v',
    output: 'there\n',
  },
  'a symlink inside the volume is followed': {
    ...mounted(hostPath(HOST_DIR), { subPath: 'link/there' }),
    script: 'stat -c %F /v',
    output: 'directory\n',
  },
  'a required hostPath directory is missing': {
    ...mounted(hostPath(`${HOST_DIR}/nothing`, 'Directory')),
    output: failed(`hostPath type check failed: ${HOST_DIR}/nothing is not a directory`),
  },
  'a hostPath directory is rejected as a device': {
    ...mounted(hostPath(HOST_DIR, 'BlockDevice')),
    output: failed(`hostPath type check failed: ${HOST_DIR} is not a block device`),
  },
}

export const VOLUMES = { ...FROM_OBJECTS, ...EMPTY, ...OF_MACHINE }

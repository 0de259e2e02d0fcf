/** What a container finds where volumes are mounted. */
import type { Pod } from '../../../../crds/core/index.ts'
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
    says: '644 both\n644 bytes\n644 dotted.key\n644 only\nfirst 00 ff\n',
  },
  'some keys, where they are wanted, with modes': {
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
    says: '400 a/b\n755 c\na\nc\n',
  },
  'an object that is optional may be missing': {
    ...mounted(configMap({ name: 'nobody', optional: true })),
    script: 'ls /v | wc -l',
    says: '0\n',
  },
  'a key that is not there': {
    ...mounted(configMap({ items: [{ key: 'nothing', path: 'x' }] })),
    says: failed('references non-existent config key: nothing'),
  },
  'an object that is not there': {
    ...mounted(secret({ secretName: 'nobody' })),
    says: failed('secret "nobody" not found'),
  },
  'nobody writes into a ConfigMap': {
    ...mounted(configMap()),
    script: 'touch /v/x',
    says: /Read-only file system/,
  },
  'a Secret is in memory, and its group may read it': {
    ...mounted(secret({ defaultMode: 0o400 }), {}, inGroup),
    script: 'stat -L -c "%a %g" /v/both; cat /v/both; stat -f -c " %T" /v',
    says: '440 2000\nsecond tmpfs\n',
  },
  'sources together: the last one counts': {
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
    says: 'second0 640\n 600\n',
  },
  'a missing subPath is an empty directory': {
    ...mounted(configMap({ name: 'nobody', optional: true }), { subPath: 'x' }),
    script: 'stat -c %F /v',
    says: 'directory\n',
  },
  'a token belongs to the user of the pod, at a relative mountPath': {
    ...mounted(
      { projected: { defaultMode: 0o400, sources: [{ serviceAccountToken: { path: 'token' } }] } } as Partial<Volume>,
      { mountPath: 'v' },
      somebody,
    ),
    script: 'test -r /v/token && stat -L -c "%a %u" /v/token',
    says: '600 1000\n',
  },
  'one file of a volume lies among those of the image': {
    ...mounted(configMap(), { mountPath: '/etc/both', subPath: 'both' }),
    script: 'cat /etc/both; ls /etc | wc -l',
    says: /^first[4-9]\n$/,
  },
}

const EMPTY: Readonly<Record<string, Case>> = {
  'an emptyDir is for everybody': {
    ...mounted({ emptyDir: {} }, {}, somebody),
    script: 'touch /v/x; stat -c %a /v; ls /v',
    says: '777\nx\n',
  },
  'an emptyDir belongs to the group of the pod': {
    ...mounted({ emptyDir: {} }, {}, inGroup),
    script: 'touch /v/x; stat -c "%a %g" /v; stat -c %g /v/x; id -G',
    says: '2777 2000\n2000\n0 2000\n',
  },
  'so does one in memory': {
    ...mounted(memory(), {}, inGroup),
    script: 'touch /v/x; stat -c "%a %g" /v; stat -c %g /v/x; stat -f -c %T /v',
    says: '2777 2000\n2000\ntmpfs\n',
  },
  'a folder in an emptyDir, for whoever may write to it': {
    ...mounted({ emptyDir: {} }, { subPath: 'a/b' }, inGroup),
    script: 'touch /v/x; stat -c "%a %g" /v',
    says: '2777 2000\n',
  },
  'a folder in an emptyDir in memory': {
    ...mounted(memory({ sizeLimit: '1Mi' }), { subPath: 'a/b' }, somebody),
    script: 'touch /v/x && ls /v; stat -f -c %T /v; df -k /v | tail -n 1 | grep -c " 1024 "',
    says: 'x\ntmpfs\n1\n',
  },
  'a folder named by the environment': {
    container: {
      env: [{ name: 'WHO', valueFrom: { fieldRef: { apiVersion: 'v1', fieldPath: 'metadata.namespace' } } }],
      volumeMounts: [
        { name: 'v', mountPath: '/v', subPathExpr: 'of/$(WHO)' },
        { name: 'v', mountPath: '/all' },
      ],
    },
    pod: { volumes: [{ name: 'v', ...memory() } as Volume] },
    script: 'touch /v/x; cd /all; find . -type f',
    says: './of/default/x\n',
  },
  'what is mounted to be read is not written': {
    ...mounted({ emptyDir: {} }, { readOnly: true }),
    script: 'touch /v/x',
    says: /Read-only file system/,
  },
}

const OF_MACHINE: Readonly<Record<string, Case>> = {
  'a folder of the machine, made where there is none': {
    ...mounted(hostPath(`${HOST_DIR}/made`)),
    script: 'touch /v/x && ls /v',
    says: 'x\n',
  },
  'a file of the machine, made where there is none': {
    ...mounted(hostPath(`${HOST_DIR}/file`, 'FileOrCreate')),
    script: 'stat -c "%F %a" /v',
    says: 'regular empty file 644\n',
  },
  'a device of the machine': {
    ...mounted(hostPath('/dev/null', 'CharDevice')),
    script: 'stat -c "%F" /v',
    says: 'character special file\n',
  },
  'a socket of the machine': {
    ...mounted(hostPath(`${HOST_DIR}/socket`, 'Socket')),
    script: 'stat -c "%F" /v',
    says: 'socket\n',
  },
  'a link of the machine is followed': {
    ...mounted(hostPath(`${HOST_DIR}/link`, 'Directory')),
    script: 'ls /v',
    says: 'there\n',
  },
  'a link inside of the volume, too': {
    ...mounted(hostPath(HOST_DIR), { subPath: 'link/there' }),
    script: 'stat -c %F /v',
    says: 'directory\n',
  },
  'a folder of the machine that must be there, and is not': {
    ...mounted(hostPath(`${HOST_DIR}/nothing`, 'Directory')),
    says: failed(`hostPath type check failed: ${HOST_DIR}/nothing is not a directory`),
  },
  'a folder that is no device': {
    ...mounted(hostPath(HOST_DIR, 'BlockDevice')),
    says: failed(`hostPath type check failed: ${HOST_DIR} is not a block device`),
  },
}

export const VOLUMES = { ...FROM_OBJECTS, ...EMPTY, ...OF_MACHINE }

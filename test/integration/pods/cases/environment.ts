/** A container's environment variables, command and working directory. */
import { BUSYBOX } from '../../../support/pods/dockerd.ts'
import { type Case, ENTRY_IMAGE } from './case.ts'

const configMap = (name: string, key: string, optional = false) => ({ configMapKeyRef: { name, key, optional } })
const field = (fieldPath: string) => ({ fieldRef: { apiVersion: 'v1', fieldPath } })
const amount = (resource: string, divisor = '0', containerName?: string) => ({
  resourceFieldRef: { resource, divisor, ...(containerName && { containerName }) },
})
const resources = { requests: { cpu: '100m' }, limits: { cpu: '1500m', memory: '64Mi' } }

export const ENVIRONMENT: Readonly<Record<string, Case>> = {
  'a variable can refer to earlier variables, but not to later ones': {
    container: {
      env: [
        { name: 'A', value: '1' },
        { name: 'B', value: '$(A)$(C)' },
        { name: 'C', value: '3' },
      ],
    },
    script: 'echo "$B"',
    output: '1$(C)\n',
  },
  '$$ escapes a reference': {
    container: {
      env: [
        { name: 'A', value: '1' },
        { name: 'B', value: '$$(A) $$$(A) $A $(A $' },
      ],
    },
    script: 'echo "$B"',
    output: '$(A) $1 $A $(A $\n',
  },
  'values are passed literally': {
    container: { env: [{ name: 'A', value: 'ä "b"\n`c` \\ =d' }] },
    script: 'echo -n "$A"',
    output: 'ä "b"\n`c` \\ =d',
  },
  'an empty value is set': {
    container: { env: [{ name: 'A', value: '' }] },
    script: 'env | grep "^[AB]="',
    output: 'A=\n',
  },
  'the last envFrom source wins, and env overrides them all': {
    container: {
      envFrom: [
        { configMapRef: { name: 'first' } },
        { secretRef: { name: 'second' } },
        { configMapRef: { name: 'nobody', optional: true } },
      ],
      env: [{ name: 'own', value: '$(both), not $(only)' }],
    },
    script: 'echo "$both $only $own"',
    output: 'second first second, not first\n',
  },
  'an envFrom prefix applies to every key': {
    container: { command: ['env'], envFrom: [{ prefix: 'P_', configMapRef: { name: 'first' } }] },
    output: /\nP_dotted.key=yes\n/,
  },
  'optional sources may be missing': {
    container: {
      env: [
        { name: 'A', valueFrom: configMap('nobody', 'a', true) },
        { name: 'B', valueFrom: configMap('first', 'nothing', true) },
      ],
    },
    script: 'env | grep -c "^[AB]="',
    output: '0\n',
  },
  'the downward API exposes pod fields': {
    container: {
      env: [
        { name: 'NAME', valueFrom: field('metadata.name') },
        { name: 'SPACE', valueFrom: field('metadata.namespace') },
        { name: 'LABEL', valueFrom: field("metadata.labels['app.kubernetes.io/name']") },
        { name: 'NOTE', valueFrom: field("metadata.annotations['nobody']") },
        { name: 'NODE', valueFrom: field('spec.nodeName') },
        { name: 'ACCOUNT', valueFrom: field('spec.serviceAccountName') },
        { name: 'HOST', valueFrom: field('status.hostIP') },
      ],
    },
    script: 'echo "$NAME $SPACE $LABEL $NOTE $NODE $ACCOUNT $HOST"',
    output: 'environment default environment  m1 default 127.0.0.1\n',
  },
  'the downward API exposes resources, rounded up': {
    container: {
      resources,
      env: [
        { name: 'A', valueFrom: amount('limits.cpu') },
        { name: 'B', valueFrom: amount('requests.cpu') },
        { name: 'C', valueFrom: amount('requests.cpu', '1m') },
        { name: 'D', valueFrom: amount('limits.memory') },
        { name: 'E', valueFrom: amount('limits.memory', '1Mi') },
        { name: 'F', valueFrom: amount('requests.memory', '1Mi') },
      ],
    },
    script: 'echo $A $B $C $D $E $F',
    output: '2 1 100 67108864 64 64\n',
  },
  'a missing limit defaults to the capacity of the machine': {
    container: { env: [{ name: 'A', valueFrom: amount('limits.cpu') }] },
    script: '[ "$A" = "$(nproc)" ] && echo all',
    output: 'all\n',
  },
  'a variable of the pod overrides a service link': {
    container: { env: [{ name: 'KUBERNETES_SERVICE_HOST', value: 'mine' }] },
    script: 'echo $KUBERNETES_SERVICE_HOST $KUBERNETES_SERVICE_PORT',
    output: 'mine 443\n',
  },
  "the image's variables are set, but cannot be referenced": {
    container: {
      image: ENTRY_IMAGE,
      command: ['sh', '-c', 'echo $COLOR "$A"'],
      env: [{ name: 'A', value: '$(COLOR)' }],
    },
    output: 'green $(COLOR)\n',
  },
}

const env = [{ name: 'WHO', value: 'you' }]

/** The image's own: `echo entry`, with `word`. */
export const COMMANDS: Readonly<Record<string, Case>> = {
  'without command and args, the image defaults apply': { container: { image: ENTRY_IMAGE }, output: 'entry word\n' },
  'args alone go to the entry point of the image': {
    container: { image: ENTRY_IMAGE, args: ['$(WHO)', '$$(WHO)', '$(NOBODY)'], env },
    output: 'entry you $(WHO) $(NOBODY)\n',
  },
  "a command alone gets none of the image's args": {
    container: { image: ENTRY_IMAGE, command: ['echo', 'command $(WHO)'], env },
    output: 'command you\n',
  },
  'command and args': {
    container: { image: ENTRY_IMAGE, command: ['echo', 'command'], args: ['args'] },
    output: 'command args\n',
  },
  'the working directory defaults to that of the image': {
    container: { image: ENTRY_IMAGE, command: ['pwd'] },
    output: '/www\n',
  },
  'a missing workingDir is created': {
    container: { image: BUSYBOX, command: ['pwd'], workingDir: '/made/for/it' },
    output: '/made/for/it\n',
  },
}

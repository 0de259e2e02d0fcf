/** The pod status and `kubectl get` output for each way that containers can exit. */
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { POD_COLUMNS } from '../../../../crds/kubernetes/pod/status.ts'
import { shell } from '../../../support/pods/pod-machine.ts'

interface End {
  readonly spec: Partial<Pod['spec']>
  /** Applied once the pod's containers run. */
  readonly change?: Partial<Pod['spec']>
  /** In the format of `summarizeStatus`. */
  readonly is: string
}

/** Formats the phase, the STATUS column, and each container's exit code or waiting reason. */
export function summarizeStatus(pod: Pod): string {
  const { phase, initContainerStatuses = [], containerStatuses = [] } = pod.status ?? {}
  const containers = [...initContainerStatuses, ...containerStatuses].map(({ name, state = {} }) => {
    const { terminated, waiting } = state
    return `${name}:${terminated?.exitCode ?? waiting?.reason ?? 'running'}`
  })
  const column = POD_COLUMNS.find(({ name }) => name === 'Status')
  return [phase, column?.cell?.(pod as never, new Date()), ...containers].join(' ')
}

const STAYS = 'trap "exit 0" TERM; sleep 1000 & wait'
const init = (script: string, more = {}) => ({ initContainers: [shell(script, { name: 'i', ...more })] })
const never = { restartPolicy: 'Never' }

export const ENDS: Readonly<Record<string, End>> = {
  'Never, and it succeeds': { spec: { ...never, containers: [shell('exit 0')] }, is: 'Succeeded Completed c:0' },
  'Never, and it fails': { spec: { ...never, containers: [shell('exit 3')] }, is: 'Failed Error c:3' },
  'OnFailure, and it succeeds': {
    spec: { restartPolicy: 'OnFailure', containers: [shell('exit 0')] },
    is: 'Succeeded Completed c:0',
  },
  'OnFailure, and it fails': {
    spec: { restartPolicy: 'OnFailure', containers: [shell('exit 3')] },
    is: 'Running CrashLoopBackOff c:CrashLoopBackOff',
  },
  'Always, and it succeeds': {
    spec: { containers: [shell('exit 0')] },
    is: 'Running CrashLoopBackOff c:CrashLoopBackOff',
  },
  'one of two fails': {
    spec: { ...never, containers: [shell('exit 0'), shell('exit 2', { name: 'd' })] },
    is: 'Failed Completed c:0 d:2',
  },
  'one of two keeps running': {
    spec: { ...never, containers: [shell('exit 2'), shell(STAYS, { name: 'd' })] },
    is: 'Running Error c:2 d:running',
  },
  'an init container fails permanently': {
    spec: { ...never, ...init('exit 1'), containers: [shell(STAYS)] },
    is: 'Failed Init:Error i:1 c:PodInitializing',
  },
  'an init container fails repeatedly': {
    spec: { ...init('exit 1'), containers: [shell(STAYS)] },
    is: 'Pending Init:CrashLoopBackOff i:CrashLoopBackOff c:PodInitializing',
  },
  'an init container is still running': {
    spec: { ...init(STAYS), containers: [shell(STAYS)] },
    is: 'Pending Init:0/1 i:running c:PodInitializing',
  },
  'a sidecar does not keep a pod from completing': {
    spec: { ...never, ...init(STAYS, { restartPolicy: 'Always' }), containers: [shell('exit 0')] },
    is: 'Succeeded Completed i:0 c:0',
  },
  'a failed sidecar is restarted while the other containers run': {
    spec: {
      ...never,
      ...init('sleep 1; exit 1', { restartPolicy: 'Always' }),
      containers: [shell(STAYS)],
    },
    is: 'Running Init:CrashLoopBackOff i:CrashLoopBackOff c:running',
  },
  'the active deadline is exceeded': {
    spec: { containers: [shell(STAYS)] },
    // The deadline is measured from the start of the pod, whose image may be slow to load.
    change: { activeDeadlineSeconds: 1 },
    is: 'Failed Completed c:0',
  },
  'an emptyDir exceeds its size limit': {
    spec: {
      ...never,
      volumes: [{ name: 'v', emptyDir: { sizeLimit: '1Mi' } }],
      containers: [
        shell(`head -c 2000000 /dev/zero > /v/x; ${STAYS}`, { volumeMounts: [{ name: 'v', mountPath: '/v' }] }),
      ],
    },
    is: 'Failed Completed c:0',
  },
  'the command does not exist': {
    spec: { ...never, containers: [shell('', { command: ['nothing'] })] },
    is: 'Failed StartError c:128',
  },
  'the command does not exist, with restarts': {
    spec: { containers: [shell('', { command: ['nothing'] })] },
    is: 'Pending RunContainerError c:RunContainerError',
  },
  'the image name is invalid': {
    spec: { containers: [shell('', { image: 'Nobody/Web:1' })] },
    is: 'Pending InvalidImageName c:InvalidImageName',
  },
  'the image is absent and the pull policy is Never': {
    spec: { containers: [shell('', { image: 'nobody/web:1', imagePullPolicy: 'Never' })] },
    is: 'Pending ErrImageNeverPull c:ErrImageNeverPull',
  },
  'the image is present and the pull policy is Always': {
    spec: { containers: [shell('', { image: '127.0.0.1:9/web:1', imagePullPolicy: 'Always' })] },
    is: 'Pending ImagePullBackOff c:ImagePullBackOff',
  },
}

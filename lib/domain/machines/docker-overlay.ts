/** The reasons with which NetworkReady reports the Docker overlay. The condition stays True, since the probe succeeds. */
const REASONS = ['DockerRestartPending', 'DockerNotInNetwork', 'NoRangeForPods'] as const

export type DockerOverlayReason = (typeof REASONS)[number]

export function isDockerOverlayProblem({ reason }: { readonly reason?: string | undefined }): boolean {
  return REASONS.some((each) => each === reason)
}

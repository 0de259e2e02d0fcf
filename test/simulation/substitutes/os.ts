import { kernel } from '../runtime/kernel.ts'

export function hostname(): string {
  return kernel.current.disk.hostName
}

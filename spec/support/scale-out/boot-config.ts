import type { KubeMachine } from '../kube/machine.ts'
import type { ScaleOutLab } from './lab.ts'

export const bootConfigOf = (lab: ScaleOutLab): Promise<string> => lab.shell('kubectl starling boot-config')

export async function applyBootConfig(_lab: ScaleOutLab, machine: KubeMachine, text: string): Promise<void> {
  await machine.run('sh', [], text)
}

// The part of the boot script that makes containerd keep its layers. Starling's own `retainLayers` comes too late for the images that a
// new node pulls first.

import { plainFile } from '../../../adapters/containerd-config/containerd-files.ts'
import { criPlugins } from '../../../adapters/containerd-config/cri-settings.ts'
import { nodeadmFolder } from '../../../adapters/containerd-config/nodeadm-file.ts'

const backupFile = `${plainFile}.before-starling-boot`
const editorFile = '/run/starling-keep-layers'
const unitDir = '/run/systemd/system/containerd.service.d'

/**
 * A script that edits config.toml, and succeeds only if it has changed it. It installs the new file only if `containerd config dump`
 * shows no other difference. From containerd 2.1, `discard_unpacked_layers` also makes CRI pull locally instead of through the transfer
 * service, which does not read a `config_path` with two directories. So the script also sets `use_local_image_pull`.
 */
const editor = String.raw`file=${plainFile}
dump() { containerd --config "$1" config dump 2>/dev/null | grep -v '^imports'; }
before=$(dump $file)
case $before in *'discard_unpacked_layers = true'*) ;; *) exit 1 ;; esac
case $before in *use_local_image_pull*) pull='use_local_image_pull = true' ;; *) pull= ;; esac
wanted=$(printf '%s\n' "$before" | sed '/discard_unpacked_layers/s/true/false/; /use_local_image_pull/s/false/true/')
cp -p $file $file.new && awk -v pull="$pull" '
  /^[ \t]*discard_unpacked_layers/ { sub(/true/, "false") }
  pull == "" || !/^[ \t]*use_local_image_pull/ { print }
  pull != "" && /^[ \t]*\[.*${criPlugins.images}.[ \t]*\]/ { print pull; found = 1 }
  END { if (pull != "" && !found) print "[plugins.\"${criPlugins.images}\"]\n" pull }' $file >$file.new &&
  [ "$(dump $file.new)" = "$wanted" ] && cp -p $file ${backupFile} && mv -f $file.new "$(readlink -f $file)" && exit
rm -f $file.new
echo "starling: cannot edit $file; set discard_unpacked_layers = false yourself" >&2
exit 1`

/**
 * Defines the shell function `keep_layers`.
 *
 * On EKS, nodeadm generates config.toml again after the user data if it has drop-in files, so the edit also precedes each start of containerd
 * until the next reboot. A NodeConfig would be unsafe: its plugin names select nodeadm's template, and the wrong one fails the node's start
 * or ignores the operator's settings (awslabs/amazon-eks-ami, `getConfigTemplateVersion`).
 */
export const keepLayersFunction = String.raw`keep_layers() {
  put ${editorFile} <<'EDITOR' || return
${editor}
EDITOR
  if [ -d ${nodeadmFolder} ] && mkdir -p ${unitDir}; then
    printf '[Service]\nExecStartPre=-/bin/sh ${editorFile}\n' >${unitDir}/starling-boot.conf && systemctl daemon-reload
  fi
  sh ${editorFile} && systemctl is-active -q containerd 2>/dev/null || return 0
  timeout 60 systemctl restart containerd && return
  rm -f ${unitDir}/starling-boot.conf
  mv -f ${backupFile} "$(readlink -f ${plainFile})"
  systemctl daemon-reload
  systemctl reset-failed containerd
  systemctl restart --no-block containerd
  return 1
}`

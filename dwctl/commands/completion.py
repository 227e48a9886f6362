"""dwctl completion: prints shell completion scripts, which call `dwctl.cmdline.completer`."""

from enum import Enum
from typing import Annotated

import typer

from dwctl.output import print_exact

EXAMPLE = 'Example: eval "$(dwctl completion bash)"'
VARIABLE = "_DWCTL_COMPLETE"
"""The environment variable with which a script requests completions."""


class Shell(Enum):
    BASH = "bash"
    ZSH = "zsh"
    FISH = "fish"


SCRIPTS = {
    Shell.BASH: r"""_dwctl() {
    local words=("${COMP_WORDS[@]:1:COMP_CWORD}")
    [[ ${words[COMP_CWORD-1]} == = ]] && words+=("")
    mapfile -t COMPREPLY < <(_DWCTL_COMPLETE=1 "$1" "${words[@]}" 2>/dev/null | cut -f1)
}
complete -o default -F _dwctl dwctl""",
    Shell.ZSH: r"""#compdef dwctl
_dwctl() {
    local -a offered
    offered=(${(f)"$(_DWCTL_COMPLETE=1 ${words[1]} "${(@Q)words[2,CURRENT]}" 2>/dev/null)"})
    offered=(${${offered//:/\\:}/$'\t'/:})
    _describe dwctl offered || _files
}
compdef _dwctl dwctl""",
    Shell.FISH: r"""function __dwctl_complete
    set -l words (commandline -opc)
    set -l typed (commandline -ct)
    env _DWCTL_COMPLETE=1 $words "$typed" 2>/dev/null | string match -e \t
    or __fish_complete_path "$typed"
end
complete --command dwctl --no-files --arguments '(__dwctl_complete)'""",
}


def completion(shell: Annotated[Shell, typer.Argument(help="The shell to print the script for.")]) -> None:
    """Print a shell completion script. It completes commands, options and resource names.

    For bash, add `eval "$(dwctl completion bash)"` to ~/.bashrc. For zsh, add `eval "$(dwctl completion zsh)"` to
    ~/.zshrc, after compinit. For fish, write the script to ~/.config/fish/completions/dwctl.fish.
    """
    print_exact(SCRIPTS[shell])

# shellcheck shell=sh
# The record of the users and ACLs that the job strom-access has created. It is the key `access` of a Secret. After its header, each
# line is `user NAME`, or the options that select exactly one ACL. They are separated by |, which the values cannot contain.
set -f # do not expand *
export LC_ALL=C
header='Created by the job strom-access:'
acl_format='--(allow|deny)-principal=[^|]+\|--host=[^|]*\|--operation=[A-Z]+\|--resource-pattern-type=(LITERAL|PREFIXED)\|--(cluster|[a-z-]+=[^|]*)'
entry_format="user [A-Za-z0-9._-]+|$acl_format"
# These stay empty if the job works without a record.
secret='' has_record=''

upper() { printf '%s' "$1" | tr -d _- | tr '[:lower:]' '[:upper:]'; }

# Prints an entry for each ACL that `strom acl add` creates from these arguments.
acl_entries() (
  option='' principals='' allowed='' denied='' operations='' roles='' resources='' pattern=LITERAL
  for word; do
    case $word in -?*) option=$word ;; *) option=$option=$word ;; esac
    value=${option#*=}
    case $option in
      --allow-principal=*:* | --deny-principal=*:*) principals="$principals$option|" ;;
      --allow-principal=* | --deny-principal=*) principals="$principals${option%%=*}=User:$value|" ;;
      --allow-host=*) allowed="$allowed$value|" ;;
      --deny-host=*) denied="$denied$value|" ;;
      --operation=*) operations="$operations$(upper "$value" | tr , '|')|" ;;
      --producer | --consumer | --idempotent) roles=$roles$option ;;
      --resource-pattern-type=*) pattern=$(upper "$value") ;;
      --cluster | --topic=* | --group=* | --transactional-id=* | --delegation-token=* | --user-principal=*) resources="$resources$option|" ;;
    esac
  done
  IFS='|'
  grant() { # RESOURCE PATTERN OPERATIONS
    for principal in $principals; do
      case $principal in --allow*) hosts=$allowed ;; *) hosts=$denied ;; esac
      for host in ${hosts:-*}; do
        for operation in $3; do printf '%s\n' "$principal|--host=$host|--operation=$operation|--resource-pattern-type=$2|$1"; done
      done
    done
  }
  for resource in $resources; do
    [ -n "$roles" ] || grant "$resource" "$pattern" "${operations:-ALL}"
    case $roles,${resource%%=*} in
      *--producer*,--topic) grant "$resource" "$pattern" 'WRITE|DESCRIBE|CREATE' ;;
      *--producer*,--transactional-id) grant "$resource" "$pattern" 'WRITE|DESCRIBE' ;;
    esac
    case $roles,${resource%%=*} in
      *--consumer*,--topic) grant "$resource" "$pattern" 'READ|DESCRIBE' ;;
      *--consumer*,--group) grant "$resource" "$pattern" READ ;;
    esac
  done
  case $roles in *--idempotent*) grant --cluster LITERAL IDEMPOTENTWRITE ;; esac
)

# Like grep, but finding nothing is no error.
matching() { grep "$@" || [ $? = 1 ]; }

# shellcheck disable=SC2086 # splits the entry into its options
run_acl() (IFS='|' && exec strom acl $1 -o json)

# Ends the job if the cluster does not answer.
exists() {
  case $1 in
    user*) strom user list -o json > found || exit; grep -qF "\"user\": \"${1#user }\"" found ;;
    *) run_acl "list|$1" > found || exit; grep -q '"principal"' found ;;
  esac
}

read_record() { # SECRET
  cd /run/job || exit
  echo none > access
  if ! strom fill-secret "$1" access; then
    echo "Cannot use the Secret $1, so nothing was changed. Let the job reach the Kubernetes API, or set sasl.recordAccess=false"
    exit 1
  fi
  secret=$1
  tail -n +2 access > created
  [ "$(cat access)" != none ] || return 0
  if [ "$(head -n 1 access)" != "$header" ] || grep -qvxE "$entry_format" created; then
    echo "Cannot read the key access of the Secret $secret, so nothing was changed. Restore the key, or remove it to begin a new record"
    exit 1
  fi
  has_record=yes
}

write_record() {
  { echo "$header" && sort -u created; } > access
  strom fill-secret --replace "$secret" access
}

# Records what the job is about to create, so that an interrupted job forgets nothing. The arguments are the users. A new record also
# gets the ACLs of the values that exist already, because an earlier job has created them. So do all users, whose passwords the job sets.
record_wanted() {
  [ -n "$secret" ] || return 0
  { for user; do echo "user $user"; done && each_acl acl_entries; } > declared
  matching -xE "$entry_format" declared > wanted
  matching -vxFf created wanted > new
  while IFS= read -r entry; do
    if [ "${entry%% *}" != user ] && exists "$entry" && [ -n "$has_record" ]; then
      printf 'Exists already, and will stay if you remove it from the values: %s\n' "$entry"
    else
      printf '%s\n' "$entry" >> created
    fi
  done < new
  write_record
}

remove_unwanted() { # PREFIX
  [ -n "$secret" ] || return 0
  matching -vxFf wanted created > unwanted
  matching -e "^$1" unwanted > selected
  while IFS= read -r entry; do
    case $entry in
      user*) strom user remove "${entry#user }" --yes || ! exists "$entry" || exit ;;
      *) run_acl "remove|$entry|--yes" ;;
    esac
  done < selected
  matching -vxFf selected created > kept
  mv kept created
  write_record
}

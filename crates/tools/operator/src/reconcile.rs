//! Carries out the task of one resource in the cluster and in Kubernetes.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde_json::json;
use strom_declarations::{ClusterState, Declarations, ExportedKind, Plan};
use strom_kafka_client::admin::configs::Resource;
use strom_kafka_client::admin::mirrors::CopyState;
use strom_kafka_client::{Client, KafkaError};
use strom_operations::mirror_status::state_of;
use strom_operations::passwords::generate_password;
use strom_types::datetime::rfc3339;
use strom_types::{WallMs, kafka_uuid};

use crate::adoption;
use crate::kind::ResourceKind;
use crate::kubernetes::{KubernetesClient, KubernetesError, Object, Secret};
use crate::secret::{self, NAME_ANNOTATION};
use crate::spec::{self, SecretSpec};
use crate::status::{Failure, Outcome, Reason, reports_topic_id};
use crate::task::{Policy, Task};

/// Without Strimzi's operator, nothing else would remove this finalizer.
const STRIMZI_FINALIZER: &str = "strimzi.io/topic-operator";

/// Applies the resources of one kind.
pub(crate) struct Reconciler<'a> {
    pub(crate) kind: ResourceKind,
    pub(crate) policy: &'a Policy,
    pub(crate) kubernetes: &'a KubernetesClient,
    pub(crate) kafka: Client,
    /// The passwords that were set, by user. The cluster does not return them.
    pub(crate) passwords: RefCell<HashMap<String, String>>,
    pub(crate) clock: fn() -> WallMs,
    pub(crate) log_line: &'a dyn Fn(&str),
}

/// What the cluster has, fetched once for many tasks.
#[derive(Debug, Default)]
pub(crate) struct ClusterSnapshot {
    state: ClusterState,
    /// The mirror of each topic that is not promoted yet.
    mirrors: BTreeMap<String, String>,
}

impl ClusterSnapshot {
    /// The mirror sets the partitions and configs of its topics.
    fn check_not_mirrored(&self, topic: &str) -> Result<(), Failure> {
        self.mirrors.get(topic).map_or(Ok(()), |mirror| {
            Err(Reason::Mirrored.because(format!(
                "the mirror {mirror} copies topic {topic}; the operator waits for its promotion"
            )))
        })
    }
}

impl Reconciler<'_> {
    fn now(&self) -> String {
        rfc3339((self.clock)().0)
    }

    pub(crate) fn log(&self, subject: &str, text: &str) {
        let (now, kind) = (self.now(), self.kind.name());
        (self.log_line)(&format!("{now} {kind} {subject}: {text}"));
    }

    /// Fetches what the tasks for these topics or users need.
    pub(crate) async fn snapshot(&self, names: &BTreeSet<&str>) -> Result<ClusterSnapshot, KafkaError> {
        let mut snapshot = ClusterSnapshot::default();
        match self.kind {
            _ if names.is_empty() => {}
            ResourceKind::Topics => {
                snapshot.state = ClusterState::fetch_topics(&self.kafka, |name| names.contains(name)).await?;
                snapshot.mirrors = self.mirrored_topics().await?;
            }
            ResourceKind::Users => {
                snapshot.state =
                    ClusterState::fetch_all(&self.kafka, |kind| kind != ExportedKind::Topics).await?;
            }
        }
        Ok(snapshot)
    }

    async fn mirrored_topics(&self) -> Result<BTreeMap<String, String>, KafkaError> {
        let mut topics = BTreeMap::new();
        for mirror in self.kafka.all_mirrors().await? {
            for topic in &mirror.mirror_topics {
                let mut states = topic.partitions.iter().map(state_of);
                if states.any(|state| !matches!(state, CopyState::Promoted | CopyState::Diverged)) {
                    topics.insert(topic.topic.to_string(), mirror.name.to_string());
                }
            }
        }
        Ok(topics)
    }

    /// Carries out the task and reports the result. Updates `resource`. Returns whether to try again soon.
    pub(crate) async fn reconcile(
        &self,
        resource: &mut Object,
        task: &Task,
        snapshot: Result<&ClusterSnapshot, &Failure>,
    ) -> bool {
        let outcome = match Box::pin(self.run(resource, task, snapshot)).await {
            Ok(Some(outcome)) => outcome,
            Ok(None) => return false,
            // The status is that of another cluster.
            Err(failure) if *task == Task::Release => {
                self.log(resource.name(), &failure.message);
                return true;
            }
            Err(failure) => Outcome::Failed(failure),
        };
        if let Some(status) = outcome.status_change(resource, &self.now()) {
            match self
                .kubernetes
                .merge_status(self.kind.in_kubernetes(), resource, &status)
                .await
            {
                Ok(()) => self.log(resource.name(), &outcome.to_string()),
                // The next listing has the change.
                Err(KubernetesError::Conflict) => return true,
                Err(error) => {
                    self.log(
                        resource.name(),
                        &format!("{outcome}; cannot write the status: {error}"),
                    );
                    return true;
                }
            }
        }
        matches!(outcome, Outcome::Failed(failure) if failure.reason.is_retriable())
    }

    /// Returns `None` if there is no status to write.
    async fn run(
        &self,
        resource: &mut Object,
        task: &Task,
        snapshot: Result<&ClusterSnapshot, &Failure>,
    ) -> Result<Option<Outcome>, Failure> {
        let snapshot = snapshot.map_err(Failure::clone);
        match task {
            Task::Apply(name) => match self.kind {
                ResourceKind::Topics => self.apply_topic(resource, name, snapshot?).await.map(Some),
                ResourceKind::Users => self.apply_user(resource, snapshot?).await.map(Some),
            },
            Task::Delete(name) if !self.kubernetes.is_deleting_all(self.kind.in_kubernetes()).await? => {
                self.delete(resource, name, snapshot?).await?;
                self.set_finalizer(resource, false).await.map(|()| None)
            }
            Task::Delete(_) | Task::Abandon => self.abandon(resource).await.map(|()| None),
            Task::Release => self.set_finalizer(resource, false).await.map(|()| None),
            Task::ReportPaused => Ok(Some(Outcome::Paused)),
            Task::ReportUnmanaged => Ok(Some(Outcome::Unmanaged)),
            Task::Refuse(failure) => Err(failure.clone()),
        }
    }

    async fn apply_topic(
        &self,
        resource: &mut Object,
        name: &str,
        cluster: &ClusterSnapshot,
    ) -> Result<Outcome, Failure> {
        let declared = spec::topic(resource)?;
        cluster.check_not_mirrored(name)?;
        let existing = cluster.state.topics.get(name);
        if existing.is_some_and(|topic| !reports_topic_id(resource, &kafka_uuid(topic.id))) {
            self.check_adoption(name, &declared).await?;
        }
        let mut plan = spec::topic_plan(name, &declared, &cluster.state);
        self.prepare(resource, &mut plan, &declared).await?;
        self.execute(resource, plan).await?;
        let id = match cluster.state.topics.get(name) {
            Some(topic) => topic.id,
            None => {
                self.kafka
                    .topic(name)
                    .await
                    .map_err(|error| Reason::KafkaError.because(error))?
                    .id
            }
        };
        Ok(Outcome::Topic {
            name: name.to_owned(),
            id: kafka_uuid(id),
        })
    }

    /// The snapshot lacks the defaults that the topic's own configs override.
    async fn check_adoption(&self, name: &str, declared: &Declarations) -> Result<(), Failure> {
        let configs = self.kafka.describe_configs(&Resource::topic(name)).await;
        let configs = configs.map_err(|error| Reason::KafkaError.because(error))?;
        adoption::check_retention(name, &configs, |key| declared.has_config(name, key))
    }

    async fn apply_user(&self, resource: &mut Object, cluster: &ClusterSnapshot) -> Result<Outcome, Failure> {
        let mut user = spec::user(resource)?;
        let (mut password, mut changed_secret) = (None, None);
        if let Some(spec) = &user.secret {
            self.remember_secret(resource).await?;
            let (text, secret) = self.password(resource, spec).await?;
            user.declarations.set_password(&user.name, &text);
            (password, changed_secret) = (Some(text), secret);
        }
        // If a step fails, it is unknown which password the cluster has.
        let is_set = self.passwords.borrow_mut().remove(resource.name()) == password;
        let mut plan = spec::user_plan(resource.name(), &user.declarations, &cluster.state, !is_set);
        self.prepare(resource, &mut plan, &user.declarations).await?;
        // The Secret comes first, so that the cluster never has a password that is stored nowhere.
        if let Some(secret) = changed_secret {
            self.kubernetes.write_secret(&secret).await?;
        }
        self.execute(resource, plan).await?;
        self.passwords
            .borrow_mut()
            .extend(password.map(|password| (resource.name().to_owned(), password)));
        let secret = match user.secret {
            Some(_) => Some(secret::name_of(resource)),
            None => resource.reported_secret().filter(|_| user.has_issued_certificate),
        };
        Ok(Outcome::User {
            name: user.name,
            secret: secret.map(str::to_owned),
        })
    }

    /// Annotates a user whose Secret has another name.
    async fn remember_secret(&self, user: &mut Object) -> Result<(), KubernetesError> {
        let name = secret::name_of(user);
        if name == user.annotation(NAME_ANNOTATION).unwrap_or(user.name()) {
            return Ok(());
        }
        let annotation = json!({NAME_ANNOTATION: name});
        self.kubernetes
            .merge_metadata(self.kind.in_kubernetes(), user, "annotations", &annotation)
            .await
    }

    /// The password of a user, and its Secret if that needs to be written.
    async fn password(&self, user: &Object, spec: &SecretSpec) -> Result<(String, Option<Secret>), Failure> {
        let existing = self.kubernetes.secret(secret::name_of(user)).await?;
        let password = match &spec.source {
            Some(source) => {
                let given = self.kubernetes.secret(&source.name).await?;
                secret::given_password(user, source, given.as_ref(), existing.as_ref())?
            }
            None => secret::stored_password(existing.as_ref()).unwrap_or_else(generate_password),
        };
        let wanted = secret::with_password(user, spec, existing.as_ref(), &password)?;
        Ok((
            password,
            Some(wanted).filter(|wanted| Some(wanted) != existing.as_ref()),
        ))
    }

    /// Validates the plan. Only then does the resource get the finalizer, so that the deletion of a resource that was
    /// never applied deletes nothing.
    async fn prepare(
        &self,
        resource: &mut Object,
        plan: &mut Plan,
        declared: &Declarations,
    ) -> Result<(), Failure> {
        Reason::NotSupported.unless_empty(&plan.refusals)?;
        plan.validate(declared, &self.kafka).await;
        Reason::KafkaError.unless_empty(&plan.refusals)?;
        self.set_finalizer(resource, self.policy.deletes(self.kind)).await
    }

    async fn execute(&self, resource: &Object, mut plan: Plan) -> Result<(), Failure> {
        let failures = plan.execute(&self.kafka).await;
        for change in plan.changes.iter().filter(|change| change.is_done()) {
            self.log(resource.name(), &change.summary());
        }
        Reason::KafkaError.unless_empty(&failures)
    }

    async fn delete(&self, resource: &Object, name: &str, cluster: &ClusterSnapshot) -> Result<(), Failure> {
        cluster.check_not_mirrored(name)?;
        let nothing = Declarations::default();
        let plan = match self.kind {
            ResourceKind::Topics => spec::topic_plan(name, &nothing, &cluster.state),
            ResourceKind::Users => spec::user_plan(name, &nothing, &cluster.state, false),
        };
        self.execute(resource, plan).await
    }

    /// Lets Kubernetes delete the resource. A user that stays keeps its Secret, too.
    async fn abandon(&self, resource: &mut Object) -> Result<(), Failure> {
        if resource.finalizers().contains(&self.policy.finalizer()) {
            if self.kind == ResourceKind::Users
                && let Some(secret) = self.kubernetes.secret(secret::name_of(resource)).await?
                && let Some(secret) = secret::detached(resource, secret)
            {
                self.kubernetes.write_secret(&secret).await?;
            }
            self.log(resource.name(), "deleted without a change in the cluster");
        }
        self.set_finalizer(resource, false).await
    }

    async fn set_finalizer(&self, resource: &mut Object, is_wanted: bool) -> Result<(), Failure> {
        let own = self.policy.finalizer();
        let is_ending = resource.is_terminating() && self.policy.selects(resource);
        let mut finalizers = resource.finalizers().to_vec();
        finalizers.retain(|name| (is_wanted || *name != own) && !(is_ending && name == STRIMZI_FINALIZER));
        if is_wanted && !finalizers.contains(&own) {
            finalizers.push(own);
        }
        if finalizers != resource.finalizers() {
            self.kubernetes
                .merge_metadata(
                    self.kind.in_kubernetes(),
                    resource,
                    "finalizers",
                    &json!(finalizers),
                )
                .await?;
        }
        Ok(())
    }
}

//! Java programs on the JCE provider, compiled against the built jar, with packages of Maven Central.

use std::path::{Path, PathBuf};

use crate::cache::package_manager_cache;
use crate::{Program, Scratch, alone_in, kept, program, release};

/// The folder `clients/java`.
fn sources() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the repository").join("clients/java")
}

/// The jars that a `pom.xml` names, fetched once, in a folder that is kept under this name.
///
/// # Panics
/// If the download from Maven Central fails.
#[must_use]
pub fn jars(name: &str, pom: &Path) -> PathBuf {
    let folder = kept(name);
    let _alone = alone_in(&folder);
    let wanted = std::fs::read(pom).expect("a pom.xml");
    let ready = folder.join("pom.xml");
    if std::fs::read(&ready).ok().as_ref() != Some(&wanted) {
        // Maven only adds, and two versions of a library on the class path would hide one.
        for file in std::fs::read_dir(&folder).expect("the folder").flatten() {
            if file.path().extension().is_some_and(|extension| extension == "jar") {
                std::fs::remove_file(file.path()).expect("an old jar");
            }
        }
        program("mvn")
            .args(["-B", "-q", "dependency:copy-dependencies", "-DincludeScope=test", "-f"])
            .arg(pom)
            .arg(format!("-Dmaven.repo.local={}", package_manager_cache("maven").display()))
            .arg(format!("-DoutputDirectory={}", folder.display()))
            .ok();
        std::fs::write(&ready, wanted).expect("a mark");
    }
    folder
}

/// Compiled Java classes and their class path.
#[derive(Debug)]
pub struct Java {
    class_path: String,
    /// The launcher.
    java: String,
}

impl Java {
    /// The classes under `folder` of `clients/java`, compiled into a test's scratch folder.
    ///
    /// # Panics
    /// If they don't compile, or there is no provider to compile them with.
    #[must_use]
    pub fn compiled(scratch: &Scratch, folder: &str) -> Self {
        Self::compile(&scratch.file(&folder.replace('/', "-")), &sources().join(folder), "")
    }

    /// The tests in `tests/clients/java` with their libraries, and the provider's own tests.
    ///
    /// # Panics
    /// The same.
    #[must_use]
    pub fn with_libraries(scratch: &Scratch) -> Self {
        let own = Self::compiled(scratch, "src/test/java");
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/java");
        let libraries = jars("java-libraries", &folder.join("pom.xml"));
        let more = format!(":{}:{}/*", own.class_path, libraries.display());
        Self::compile(&scratch.file("java-libraries"), &folder, &more)
    }

    /// The same classes on another JDK.
    #[must_use]
    pub fn on(&self, java: &Path) -> Self {
        Self { class_path: self.class_path.clone(), java: java.display().to_string() }
    }

    fn compile(classes: &Path, folder: &Path, more_class_path: &str) -> Self {
        let jar = release().join("strongroom-jce.jar");
        assert!(jar.exists(), "no strongroom-jce.jar: install a JDK and run `cargo xtask build`");
        // JUnit and Tomcat.
        let libraries = jars("java", &sources().join("pom.xml"));
        let (jar, libraries) = (jar.display(), libraries.display());
        let class_path = format!("{}:{jar}:{libraries}/*{more_class_path}", classes.display());
        let mut files = Vec::new();
        walk(folder, &mut files);
        program("javac")
            .args(["-J-XX:TieredStopAtLevel=1", "-Xlint:all,-classfile,-path,-processing,-try"])
            // JMH generates its benchmarks in an annotation processor.
            .arg("-proc:full")
            .args(["-Werror", "--release", "17", "-encoding", "UTF-8", "-cp", &class_path, "-d"])
            .arg(classes)
            .args(files)
            .ok();
        Self { class_path, java: "java".to_owned() }
    }

    /// `java CLASS …`, with the environment that `start` gives.
    pub fn run(&self, start: impl FnOnce(&str) -> Program, arguments: &[&str]) -> Program {
        start(&self.java).args(["-Xmx256m", "-cp"]).arg(&self.class_path).args(arguments)
    }

    /// Runs the JUnit tests of these classes, or all if none is named. Returns how many passed.
    ///
    /// # Panics
    /// If one fails, or there is none.
    pub fn junit(&self, start: impl FnOnce(&str) -> Program, named: &[&str]) -> usize {
        let console = "org.junit.platform.console.ConsoleLauncher";
        let compiled = self.class_path.split(':').next().unwrap_or_default();
        let selected = match named {
            [] => vec!["--scan-classpath", compiled],
            named => named.iter().flat_map(|class| ["--select-class", *class]).collect(),
        };
        let output = self
            .run(start, &[console, "execute", "--disable-banner", "--disable-ansi-colors"])
            .args(["--fail-if-no-tests", "--details=tree"])
            .args(selected)
            .text();
        let passed = output.lines().find_map(|line| {
            let count = line.trim().strip_prefix('[')?.strip_suffix("tests successful      ]")?;
            count.trim().parse().ok()
        });
        let passed = passed.unwrap_or_else(|| panic!("{output}"));
        println!("JUnit: {passed} tests passed");
        passed
    }
}

fn walk(folder: &Path, files: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).expect("a folder of Java classes") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            walk(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "java") {
            files.push(path);
        }
    }
}
